import { defaultExpiry, livesTooLong } from '../metadata/expiry.js'
import { isDominated, rolesBehindSnapshot, matchesSnapshot } from '../trust/online-registers.js'
import type { TrustState } from '../trust/state.js'
import { snapshotNumbersOf } from './online.js'

/** When a peer with online keys has to sign the next snapshot or timestamp, and why. */
export interface RenewalDue {
  /**
   * The reason for the new signature:
   * - `join`: the snapshot is outdated, or peers refuse the snapshot or the timestamp. The peer must sign immediately.
   * - `halfLife`: the timestamp or the snapshot has reached half its lifetime.
   */
  readonly why: 'join' | 'halfLife'
  /** When the renewal is due, in wall-clock milliseconds since 1970. */
  readonly atMs: number
}

/**
 * Returns the time at which {@link refreshTimestamp} must be called next (§5). Returns undefined if this peer is too far behind to sign a
 * snapshot. That is the case if a required document is missing, or if the peer lacks the targets document listed in the current snapshot.
 */
export function renewalDue(state: TrustState, nowMs: number): RenewalDue | undefined {
  const { timestampMs, snapshotMs } = defaultExpiry
  const { snapshot, timestamp } = state
  if (snapshotNumbersOf(state) === undefined) return undefined
  const absent = snapshot === undefined ? [] : rolesBehindSnapshot(snapshot, state)
  if (absent.includes('targets')) return undefined
  if (snapshot === undefined || timestamp === undefined) return { why: 'join', atMs: 0 }
  // Renew a timestamp or snapshot whose lifetime exceeds the maximum. The peer may have accepted it while its clock was wrong, or under an
  // older Instar release.
  if (livesTooLong(timestamp, nowMs) || livesTooLong(snapshot, nowMs)) return { why: 'join', atMs: 0 }
  if (isDominated(snapshot, state) || (absent.length === 0 && !matchesSnapshot(snapshot, state)))
    return { why: 'join', atMs: 0 }
  return {
    why: 'halfLife',
    atMs: Math.min(timestamp.expiresMs - timestampMs / 2, snapshot.expiresMs - snapshotMs / 2)
  }
}
