import { omitUndefined } from '../primitives/defined.js'
import { reasonCodeOf, type Reason, type ReasonOrText } from '../reason.js'
import { lowestRunnableVersion } from '../state/history.js'
import {
  isCheckWaivedByOperator,
  type PeerState,
  type PostCommitMonitoring,
  type VersionProgress
} from '../state/state.js'
import { classAtVersion } from '../version-log/version-log.js'
import { describeInconclusiveTrial } from '../health/inconclusive.js'
import { explainReplayOrCountFailure } from '../state/rehearsal-summary.js'

/**
 * Returns the committed version whose calls this peer still monitors. The monitoring lasts while that version's code runs here, or while a
 * rollback would return to it. A later version that does not change the class does not end the monitoring.
 */
export function findPostCommitMonitoring(state: Readonly<PeerState>): PostCommitMonitoring | undefined {
  const { afterCommit, log, lineage } = state
  if (afterCommit === undefined || lineage === undefined) return undefined
  return classAtVersion(log, lineage, lowestRunnableVersion(state)).codeVersion === afterCommit.version
    ? afterCommit
    : undefined
}

/**
 * Returns the monitored version and the current round of its health check. A `health` event about the running code must carry both values.
 * Returns undefined if no version is monitored now. The caller resets its counts whenever the version or the round changes. `failingRoute`
 * is the route that made the trial inconclusive; this value survives a restart.
 */
export function findMonitoredVersion(
  state: Readonly<PeerState>
): { version: number; round: number; failingRoute?: string } | undefined {
  const { log, lineage, running, versions, afterCommit } = state
  if (lineage === undefined) return undefined
  const version = classAtVersion(log, lineage, running).codeVersion
  const watch = versions.get(version)?.trial ?? (afterCommit?.version === version ? afterCommit.watch : undefined)
  return watch && { version, round: watch.round, ...omitUndefined({ failingRoute: watch.doubt?.route }) }
}

/** Returns the committed version that has had too few calls for a verdict here, if there is one. */
export function findCommittedUntestedVersion(state: Readonly<PeerState>): number | undefined {
  const monitored = findPostCommitMonitoring(state)
  return monitored?.watch.failure === undefined ? monitored?.version : undefined
}

/**
 * Returns the committed version whose calls have failed the health evaluation, with the cause. Returns undefined once the version's call
 * statistics have recovered.
 */
export function findFailureAfterCommit(state: Readonly<PeerState>): { version: number; cause: Reason } | undefined {
  const monitored = findPostCommitMonitoring(state)
  const cause = monitored?.watch.failure
  return monitored === undefined || cause === undefined ? undefined : { version: monitored.version, cause }
}

/**
 * Returns why a version's rehearsal or trial is inconclusive, which makes the peer wait for its operator. A failed trial does not count as
 * inconclusive.
 */
export function findInconclusiveReason(progress: VersionProgress): ReasonOrText | undefined {
  const { phase, trial, rehearsal } = progress
  if (phase === 'introduced' || phase === 'waiting')
    return explainReplayOrCountFailure(rehearsal.passed) ?? rehearsal.doubt
  return phase === 'trial' && trial?.failure === undefined && !isCheckWaivedByOperator(progress, 'health')
    ? trial?.doubt && describeInconclusiveTrial(trial.doubt)
    : undefined
}

/** Whether the rehearsal has found that a version responds much worse (the replay) or loses data (the count). */
export function isCaughtByRehearsal(progress: VersionProgress): boolean {
  return reasonCodeOf(findInconclusiveReason(progress)) === 'replay' || hasRehearsalDataLoss(progress)
}

/** Whether the rehearsal's data count has found that a version loses data (R28). */
export function hasRehearsalDataLoss(progress: VersionProgress): boolean {
  return reasonCodeOf(findInconclusiveReason(progress)) === 'loss'
}

/**
 * Whether to announce that the rehearsal's replay or data count has found a problem. Other peers then treat the problem like an
 * inconclusive trial. After a signed resume, the problem is no longer announced this way, so a data loss stops only this peer.
 */
export function shouldAnnounceCaughtByRehearsal({ resumed }: Readonly<PeerState>, progress: VersionProgress): boolean {
  return isCaughtByRehearsal(progress) && !resumed.has(progress.version)
}
