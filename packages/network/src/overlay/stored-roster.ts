import type { PeerAdmission } from '@instar/core'
import { messageOf, omitUndefined, type Announcement } from '@instar/formats'
import type { Logger } from 'pino'
import { CachedCertificateVerification, type AdmissionSubject } from '../admission/admission-checker.js'
import type { PeerDatabase, StoredAnnouncement } from '../store/store.js'
import { readStoredAnnouncement } from './announcement-envelope.js'

interface StoredRosterInit {
  readonly store: Pick<PeerDatabase, 'iterateAnnouncementSlices' | 'writeAnnouncements'>
  readonly judge: (announcer: AdmissionSubject) => PeerAdmission
  readonly log: Pick<Logger, 'warn'>
  /** Ends the load early. The roster is then incomplete, so the peer must stop. */
  readonly signal: AbortSignal | undefined
}

interface RestoredAnnouncement extends StoredAnnouncement {
  readonly statement: Announcement
  readonly admission: PeerAdmission
  readonly verification: CachedCertificateVerification
}

/**
 * Loads each stored announcement, checks against the current trust documents whether its peer is admitted, and passes the announcement to
 * `restore`. If a certificate had to be verified, the stored record is rewritten to cache the result. So no other code may write
 * announcements while this function runs.
 */
export async function loadStoredRoster(
  { store, judge, log, signal }: StoredRosterInit,
  restore: (announcement: RestoredAnnouncement) => void
): Promise<void> {
  const marked: StoredAnnouncement[][] = []
  for await (const slice of store.iterateAnnouncementSlices()) {
    if (signal?.aborted === true) return
    const changed = slice.flatMap(record => {
      const statement = readStoredAnnouncement(record.envelope)
      if (statement === undefined) return []
      const verification = new CachedCertificateVerification(record.verifiedUnder)
      restore({ ...record, statement, verification, admission: judge({ ...statement, verification }) })
      const { verifiedUnder = record.verifiedUnder } = verification
      return verifiedUnder === record.verifiedUnder ? [] : { ...record, ...omitUndefined({ verifiedUnder }) }
    })
    if (changed.length > 0) marked.push(changed)
  }
  // Write only after the iteration. A failed write makes the store reopen its database, which would end the iteration.
  try {
    for (const records of marked) await store.writeAnnouncements(records)
  } catch (thrown) {
    // A failed write is harmless: the next start only verifies these certificates again.
    log.warn({ cause: messageOf(thrown) }, 'could not store which certificates are verified')
  }
}
