import { ignore, isNewer, type Admission, type Announcement, type Verdict } from '@instar/core'
import { countsAt, type Announcer, openAnnouncement, readStoredAnnouncement, toSilentSinceMs } from '@instar/network'
import type { Store } from '@instar/network/store'
import type { CarriedAnnouncement } from '../operator/schema/control-types.js'
import { announcementsToCarry } from '../operator/control/carried-announcements.js'

export interface StoredAnnouncementsInit {
  /** The id of this peer. The store contains only announcements of other peers. */
  readonly self: string
  readonly network: string
  readonly store: Pick<Store, 'readAnnouncements' | 'writeAnnouncement'>
  readonly judge: (announcer: Announcer) => Admission
  readonly now: () => number
}

/**
 * Reads and adds announcements in a stopped peer's store, with the same checks as a running peer. The peer loads the announcements at its
 * next start.
 */
export class StoredAnnouncements {
  readonly #init: StoredAnnouncementsInit

  constructor(init: StoredAnnouncementsInit) {
    this.#init = init
  }

  async carried(): Promise<readonly CarriedAnnouncement[]> {
    const { now, store, judge } = this.#init
    const nowMs = now()
    const stored = await store.readAnnouncements()
    const passedOn = stored.flatMap(({ envelope, receivedAtMs, silentSinceMs = receivedAtMs }) => {
      const statement = readStoredAnnouncement(envelope)
      if (statement === undefined) return []
      const admission = judge(statement)
      // A stopped peer cannot say that another one is live now.
      const silentMs = Math.max(1, Math.round(nowMs - silentSinceMs))
      return countsAt(admission, nowMs) ? [{ envelope, silentMs }] : []
    })
    return announcementsToCarry(passedOn.sort((a, b) => a.silentMs - b.silentMs))
  }

  async submit(envelope: Uint8Array, ageMs: number): Promise<Verdict<Announcement>> {
    const { network, self, store, now, judge } = this.#init
    const opened = await openAnnouncement(envelope, network)
    if (opened.verdict !== 'accept') return opened
    const statement = opened.value
    const { peer, running } = statement
    if (peer === self) return ignore('Own', 'it is about this peer itself')
    const stored = (await store.readAnnouncements()).find(each => each.peer === peer)
    const before = stored && readStoredAnnouncement(stored.envelope)
    if (before !== undefined && !isNewer(statement, before))
      return ignore('Known', 'the same or a newer announcement of this peer is stored already')
    const nowMs = now()
    const admission = judge(statement)
    if (admission.by === 'nothing') return ignore(admission.code, admission.reason)
    if (!countsAt(admission, nowMs)) return ignore('NotAdmitted', 'its certificate is not valid now')
    await store.writeAnnouncement({
      peer,
      envelope,
      ...running,
      receivedAtMs: nowMs,
      silentSinceMs: toSilentSinceMs(ageMs, nowMs)
    })
    return opened
  }
}
