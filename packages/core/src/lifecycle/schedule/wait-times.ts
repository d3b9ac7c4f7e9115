import { occupiesLimit, type Phase } from '../../phase.js'
import type { PeerState, Waited } from '../../state/state.js'
import { trialPolicy } from '../../state/policy.js'
import { termsAt } from '../../state/terms.js'

// A schedule can make this peer wait until other peers have upgraded. A peer that never upgrades must not delay the roll-out until the
// deadline. So this peer adds up how long it has waited for each other peer. The schedule then ignores peers that take longer than a normal
// upgrade.

/** Records which peers the schedule is currently waiting for. */
export function noteWaits({ roster }: PeerState, waited: Waited, waitsFor: readonly string[], monoMs: number): void {
  const begun = new Set(waitsFor)
  for (const peer of waited.sinceMonoMs.keys()) {
    if (begun.delete(peer)) continue
    const totalMs = waitedMs(waited, peer, monoMs)
    waited.sinceMonoMs.delete(peer)
    waited.endedMs.set(peer, totalMs)
    // The other peer may have timed out, so refresh its cached entry in the schedule's inputs.
    if (totalMs > beginMs) roster.recount(peer)
  }
  for (const peer of begun) waited.sinceMonoMs.set(peer, monoMs)
}

/** Returns the total time for which this peer has waited for another one. */
export function waitedMs({ endedMs, sinceMonoMs }: Waited, peer: string, monoMs: number): number {
  return (endedMs.get(peer) ?? 0) + monoMs - (sinceMonoMs.get(peer) ?? monoMs)
}

/**
 * How long a peer may take to begin its upgrade once the schedule allows it. Seconds are normally enough, but a peer may first need a
 * restart or more disk space.
 */
export const beginMs = 10 * 60_000

/**
 * Returns how long a peer may keep other peers waiting. Before that peer begins its upgrade, the limit is `beginMs`. Afterwards, the limit
 * also includes time for the upgrade and the trial.
 */
export function turnMs(state: Readonly<PeerState>, version: number, phase: Phase | undefined): number {
  const upgrade = termsAt(state.log, state.lineage, version)
  if (upgrade === undefined || phase === undefined || !occupiesLimit(phase)) return beginMs
  const { waitMs, idleCommitMs, timeoutMs } = trialPolicy(state, version)
  const { drainMs, loadMs, transformMs } = state.config.timing
  const trialMs = timeoutMs > 0 ? timeoutMs : 4 * (waitMs + upgrade.stableMs + idleCommitMs)
  return beginMs + drainMs + loadMs + transformMs + trialMs
}
