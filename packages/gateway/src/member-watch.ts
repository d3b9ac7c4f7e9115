import {
  isAdmitted,
  isLive,
  listPermittedGroups,
  noServiceClassName,
  type Now,
  type PeerAdmission,
  type PeerState
} from '@instar/core'
import { findClassLineage, type VersionLog } from '@instar/formats'
import { encodeNetworkMembers, type MemberWithGroups } from '@instar/simulator-runtime/peer'

export interface MemberListWatcherInit {
  readonly state: () => Pick<PeerState, 'config' | 'log' | 'roster'> & { readonly isLoadingRoster?: boolean }
  readonly ownAdmission: () => PeerAdmission
  readonly now: () => Now
  /** Runs when the result of `encodedMembers` has changed. */
  readonly onChange: () => void
  /** Aborting this signal stops watching the members. */
  readonly signal: AbortSignal
}

/** Certificates expire without any event, so the watch also checks at this interval. */
const scanEveryMs = 1000
/** The delay before a scan grows with the size of the roster, so that scans use the same small share of CPU time in any network. */
const scanDelayPerPeerMs = 3

const noLabels = {}

/** An admitted peer. */
export interface AdmittedMember {
  /** The name of the class in the member's certificate. */
  readonly className: string
  /** The member's name, as chosen by its operator. */
  readonly name: string | undefined
  readonly member: MemberWithGroups
}

/**
 * The cached result of scanning the roster for other members. It is valid until the version log or the roster changes, or until a
 * certificate becomes valid or expires.
 */
interface RosterScan {
  readonly found: AdmittedMember[]
  readonly log: VersionLog
  readonly membershipChanges: number
  readonly fromMs: number
  untilMs: number
}

/**
 * Derives the list that `ctx.members` returns from the roster. The list contains all admitted peers that have a service, whether they are
 * up or not (§9).
 */
export class MemberListWatcher {
  readonly #init: MemberListWatcherInit
  #log: VersionLog | undefined
  #members: readonly AdmittedMember[] = []
  #encoded = ''
  #lastScan: RosterScan | undefined
  #timeout: NodeJS.Timeout | undefined
  #scansAtMs = Infinity

  constructor(init: MemberListWatcherInit) {
    this.#init = init
  }

  /** Returns the encoded list for a host, or an empty string while the roster is being loaded. The first call starts the watch. */
  encodedMembers(): string {
    if (this.#init.state().isLoadingRoster === true) {
      // Clear the cached version log, so that the first call after the roster has loaded triggers a scan immediately.
      this.#log = undefined
      return ''
    }
    // Rescan immediately when the version log has changed. A new version can rename a class, and its code must find the members under that
    // name when it starts.
    if (this.#log !== this.#init.state().log) this.#scan()
    return this.#encoded
  }

  /** Returns all members, whatever their class. The first call starts the watch. */
  listMembers(): readonly AdmittedMember[] {
    this.encodedMembers()
    return this.#members
  }

  /** Schedules a scan, because the roster may have changed. */
  notifyRosterChanged(): void {
    if (this.#log !== undefined) this.#scanAfter(0)
  }

  #scanAfter(ms: number): void {
    const waitMs = Math.max(ms, (this.#init.state().roster.size + 1) * scanDelayPerPeerMs)
    const atMs = this.#init.now().monoMs + waitMs
    if (atMs >= this.#scansAtMs) return
    this.#scansAtMs = atMs
    clearTimeout(this.#timeout)
    this.#timeout = setTimeout(() => this.#scan(), waitMs).unref()
  }

  #scan(): void {
    this.#scansAtMs = Infinity
    if (this.#init.state().isLoadingRoster === true) return
    if (!this.#init.signal.aborted) this.#scanAfter(scanEveryMs)
    const { log } = this.#init.state()
    const now = this.#init.now()
    const [self, scanned] = [this.#listSelf(now), this.#lastScan?.found]
    const others = this.#listOthers(now)
    const isSelfSame =
      self.length + others.length === this.#members.length && self.every(each => isSameMember(each, this.#members[0]))
    if (log === this.#log && others === scanned && isSelfSame) return
    const found = [...self, ...others]
    const before = this.#members
    if (log === this.#log && found.length === before.length && found.every((each, i) => isSameMember(each, before[i])))
      return
    this.#log = log
    this.#members = found
    this.#encoded = encodeByClass(log, found)
    this.#init.onChange()
  }

  #listSelf({ wallMs }: Now): AdmittedMember[] {
    const admission = this.#init.ownAdmission()
    if (admission.by === 'nothing' || wallMs < admission.fromMs || wallMs >= admission.untilMs) return []
    if (admission.class === noServiceClassName) return []
    const { peer: id, name, labels, groups } = this.#init.state().config
    const allowed = groups.filter(group => admission.groups.includes(group))
    return [{ className: admission.class, name, member: { id, labels, groups: allowed, isReachable: true } }]
  }

  #listOthers(now: Now): AdmittedMember[] {
    const state = this.#init.state()
    const [last, { membershipChanges }] = [this.#lastScan, state.roster]
    const isUnchanged = last?.log === state.log && last.membershipChanges === membershipChanges
    if (isUnchanged && last.fromMs <= now.wallMs && now.wallMs < last.untilMs) return last.found
    const found: AdmittedMember[] = []
    const scan = (this.#lastScan = { found, log: state.log, membershipChanges, fromMs: now.wallMs, untilMs: Infinity })
    for (const entry of state.roster.values()) {
      if (entry.admission.by === 'nothing' || entry.admission.class === noServiceClassName) continue
      for (const ms of [entry.admission.fromMs, entry.admission.untilMs])
        if (ms > now.wallMs) scan.untilMs = Math.min(scan.untilMs, ms)
      if (!isAdmitted(state, entry, now)) continue
      const { peer: id, name, labels = noLabels } = entry.announcement
      const member = { id, labels, groups: listPermittedGroups(entry), isReachable: isLive(entry) }
      found.push({ className: entry.admission.class, name, member })
    }
    return found
  }
}

/**
 * Whether two entries describe a member identically. The labels are compared by reference, because the roster keeps the same labels object
 * as long as the labels do not change.
 */
function isSameMember({ className, name, member }: AdmittedMember, other: AdmittedMember | undefined): boolean {
  if (other?.className !== className || other.name !== name) return false
  const { id, labels, groups, isReachable } = other.member
  const hasSameGroups = member.groups === groups || member.groups.join() === groups.join()
  return member.id === id && member.labels === labels && member.isReachable === isReachable && hasSameGroups
}

function encodeByClass(log: VersionLog, found: readonly AdmittedMember[]): string {
  const allNames = new Set(log.flatMap(({ descriptor }) => descriptor.classes.map(each => each.newClass)))
  const classes = Map.groupBy(allNames, name => JSON.stringify(findClassLineage(log, name)))
  return encodeNetworkMembers(
    Array.from(classes.values(), names => ({
      names,
      members: found.filter(each => names.includes(each.className)).map(each => each.member)
    }))
  )
}
