import type { Announcement } from '../announcement/announcement.js'
import { isSameJson } from '../codec/json.js'
import type { Admission } from './admission.js'

/** The cache of announcement parts is cleared when it reaches this size, so that other peers cannot exhaust this peer's memory. */
const partsMax = 256

/** Deduplicates the parts of announcements to save memory, because many peers announce identical values. */
export class SharedParts {
  readonly #texts = new Map<string, unknown>()
  readonly #objects = new Map<string, unknown>()

  /** Returns a copy of the announcement that shares equal parts with earlier announcements. `last` is the same peer's previous copy. */
  copyOf(announcement: Announcement, last: Announcement | undefined): Announcement {
    const copy = { ...announcement }
    copy.peer = last?.peer ?? copy.peer
    copy.network = this.#share(copy.network, last?.network)
    copy.class = this.#share(copy.class, last?.class)
    copy.instar = this.#share(copy.instar, last?.instar)
    copy.groups = this.#share(copy.groups, last?.groups)
    copy.running = this.#share(copy.running, last?.running)
    if (copy.labels !== undefined) copy.labels = this.#share(copy.labels, last?.labels)
    if (copy.served !== undefined) copy.served = this.#share(copy.served, last?.served)
    if (copy.updates !== undefined) copy.updates = this.#share(copy.updates, last?.updates)
    if (copy.pastFailures !== undefined) copy.pastFailures = this.#share(copy.pastFailures, last?.pastFailures)
    copy.versions = copy.versions.some(({ wait }) => wait !== undefined)
      ? copy.versions.map(each => this.#versionOf(each))
      : this.#share(copy.versions)
    if (last?.run !== undefined && isSameJson(copy.run, last.run)) copy.run = last.run
    return copy
  }

  /** Returns an equal admission that reuses cached parts to save memory. */
  admissionOf(admission: Admission, last: Admission | undefined): Admission {
    if (last !== undefined && isSameJson(admission, last)) return last
    return admission.by === 'certificate' ? { ...admission, groups: this.#share(admission.groups) } : admission
  }

  /**
   * Deduplicate each field separately. Whole version entries are seldom equal, because the `reason` of waiting peers often contains a
   * different number.
   */
  #versionOf(version: Announcement['versions'][number]): Announcement['versions'][number] {
    const copy = { ...version }
    copy.chainId = this.#share(copy.chainId)
    if (copy.reason !== undefined) copy.reason = this.#share(copy.reason)
    if (copy.wait !== undefined) copy.wait = this.#share(copy.wait)
    return copy
  }

  #share<T>(part: T, last?: T): T {
    if (last !== undefined && isSameJson(part, last)) return last
    const parts = typeof part === 'string' ? this.#texts : this.#objects
    const key = typeof part === 'string' ? part : JSON.stringify(part)
    const known = parts.get(key)
    if (known !== undefined) return known as T
    if (parts.size >= partsMax) parts.clear()
    parts.set(key, part)
    return part
  }
}
