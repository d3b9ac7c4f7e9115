import { evidenceOf } from '../health/inconclusive.js'
import { caughtBy } from '../health/replay.js'
import type { VersionProgress } from '../state/state.js'
import { reasonCodeOf, type Words } from '../reason.js'
import { isWaived } from '../state/approval.js'

/** Returns the evidence if a version's rehearsal or trial is inconclusive, so that the peer waits for its operator. A failure comes first. */
export function whyInconclusive(progress: VersionProgress): Words | undefined {
  const { phase, trial, rehearsal } = progress
  if (phase === 'introduced' || phase === 'waiting') return caughtBy(rehearsal.passed?.replay) ?? rehearsal.doubt
  return phase === 'trial' && trial?.failure === undefined && !isWaived(progress, 'health')
    ? trial?.doubt && evidenceOf(trial.doubt)
    : undefined
}

/** Whether the replay has caught a version. For other peers, that counts as an inconclusive trial. */
export function isCaught(progress: VersionProgress): boolean {
  return reasonCodeOf(whyInconclusive(progress)) === 'replay'
}
