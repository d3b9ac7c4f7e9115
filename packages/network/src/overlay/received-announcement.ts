import { silenceDurationMs, type PeerAdmission, type RosterEntry } from '@instar/core'
import type { Announcement } from '@instar/formats'
import type { CompactEnvelope } from './announcement-envelope.js'

/** A snapshot of another peer's roster entry, together with the signed envelope in which its announcement arrived. */
export class ReceivedAnnouncement {
  /** The decoded announcement, without its certificate. */
  readonly statement: Announcement
  readonly admission: PeerAdmission
  /** How long the announcing peer has been silent, or 0 if it is live. */
  readonly silentMs: number
  /** When the announcement arrived, by this peer's clock. */
  readonly receivedAtMs: number
  readonly kept: CompactEnvelope

  constructor(entry: RosterEntry, signed: Pick<ReceivedAnnouncement, 'kept' | 'receivedAtMs'>, monoMs: number) {
    this.statement = entry.announcement
    this.admission = entry.admission
    this.silentMs = silenceDurationMs(entry, monoMs)
    this.receivedAtMs = signed.receivedAtMs
    this.kept = signed.kept
  }

  /** The bytes of the signed envelope. Each access creates a new copy. */
  get envelope(): Uint8Array {
    return this.kept.toBytes()
  }
}
