import { defined } from '../primitives/defined.js'
import { reasonCodeOf, type Reason, type Words } from '../reason.js'
import { floorOf } from '../state/history.js'
import { isWaived, type AfterCommit, type PeerState, type VersionProgress } from '../state/state.js'
import { classAt } from '../version-log/version-log.js'
import { evidenceOf } from '../health/inconclusive.js'
import { whyCaught } from '../state/rehearsed-state.js'

/**
 * Returns the committed version whose calls this peer still monitors, if its code runs here or a rollback would return to it. A later
 * version that does not change the class does not end the monitoring.
 */
export function afterCommitOf(state: Readonly<PeerState>): AfterCommit | undefined {
  const { afterCommit, log, lineage } = state
  if (afterCommit === undefined || lineage === undefined) return undefined
  return classAt(log, lineage, floorOf(state)).codeVersion === afterCommit.version ? afterCommit : undefined
}

/**
 * Returns the version and the round that a `health` fact about the running code must carry. Returns undefined if no version is monitored
 * now. The caller resets its counts whenever the version or the round changes. `failingRoute` is the route that made the trial
 * inconclusive, and survives a restart.
 */
export function judgedVersionOf(
  state: Readonly<PeerState>
): { version: number; round: number; failingRoute?: string } | undefined {
  const { log, lineage, running, versions, afterCommit } = state
  if (lineage === undefined) return undefined
  const version = classAt(log, lineage, running).codeVersion
  const watch = versions.get(version)?.trial ?? (afterCommit?.version === version ? afterCommit.watch : undefined)
  return watch && { version, round: watch.round, ...defined({ failingRoute: watch.doubt?.route }) }
}

/** Returns the committed version that has had too few calls for a verdict here, if there is one. */
export function untestedVersionOf(state: Readonly<PeerState>): number | undefined {
  const judged = afterCommitOf(state)
  return judged?.watch.failure === undefined ? judged?.version : undefined
}

/** Returns the committed version whose calls have failed the health evaluation, with the cause. Returns undefined once its figures have recovered. */
export function badVerdictOf(state: Readonly<PeerState>): { version: number; cause: Reason } | undefined {
  const judged = afterCommitOf(state)
  const cause = judged?.watch.failure
  return judged === undefined || cause === undefined ? undefined : { version: judged.version, cause }
}

/**
 * Returns why a version's rehearsal or trial is inconclusive, which makes the peer wait for its operator. A failed trial does not count as
 * inconclusive.
 */
export function whyInconclusive(progress: VersionProgress): Words | undefined {
  const { phase, trial, rehearsal } = progress
  if (phase === 'introduced' || phase === 'waiting') return whyCaught(rehearsal.passed) ?? rehearsal.doubt
  return phase === 'trial' && trial?.failure === undefined && !isWaived(progress, 'health')
    ? trial?.doubt && evidenceOf(trial.doubt)
    : undefined
}

/** Whether the rehearsal has found that a version responds much worse (the replay) or loses data (the count). */
export function isCaught(progress: VersionProgress): boolean {
  return reasonCodeOf(whyInconclusive(progress)) === 'replay' || losesData(progress)
}

/** Whether the rehearsal's data count has found that a version loses data (R28). */
export function losesData(progress: VersionProgress): boolean {
  return reasonCodeOf(whyInconclusive(progress)) === 'loss'
}

/**
 * Whether other peers must treat a problem that the replay or the count has found like an inconclusive trial. After a signed resume, a data
 * loss stops only this peer.
 */
export function isCaughtForOthers({ resumed }: Readonly<PeerState>, progress: VersionProgress): boolean {
  return isCaught(progress) && !resumed.has(progress.version)
}
