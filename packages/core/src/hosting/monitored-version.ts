import { classAtVersion, omitUndefined, type Reason, reasonCodeOf, type ReasonOrText } from '@instar/formats'
import { lowestRunnableVersion } from '../state/history.js'
import {
  isCheckWaivedByOperator,
  type PeerState,
  type PostCommitMonitoring,
  type VersionProgress
} from '../state/state.js'
import { describeInconclusiveTrial } from '../health/inconclusive.js'
import { explainBlockingFindings } from '../state/rehearsal-summary.js'

/**
 * Returns the committed version whose calls this peer still monitors. The monitoring lasts as long as this peer runs that version's code,
 * or could still roll back to that code. So the monitoring continues after an upgrade that does not change the class.
 */
export function findPostCommitMonitoring(state: Readonly<PeerState>): PostCommitMonitoring | undefined {
  const { afterCommit, log, lineage } = state
  if (afterCommit === undefined || lineage === undefined) return undefined
  return classAtVersion(log, lineage, lowestRunnableVersion(state)).codeVersion === afterCommit.version
    ? afterCommit
    : undefined
}

/**
 * Returns the version whose health is being monitored, or undefined if there is none.
 *
 * - `round` increases each time the health check is restarted. The caller must reset its call counts when `version` or `round` changes, and
 *   must include both in each `health` event about the running code.
 * - `failingRoute` is the route whose failures made the trial inconclusive. It survives a restart.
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

/**
 * Returns the committed version that has not yet handled enough calls at this peer to count as healthy or unhealthy. Returns undefined if
 * there is none.
 */
export function findVersionAwaitingHealthVerdict(state: Readonly<PeerState>): number | undefined {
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
  if (phase === 'introduced' || phase === 'waiting') return explainBlockingFindings(rehearsal.passed) ?? rehearsal.doubt
  return phase === 'trial' && trial?.failure === undefined && !isCheckWaivedByOperator(progress, 'health')
    ? trial?.doubt && describeInconclusiveTrial(trial.doubt)
    : undefined
}

/** Whether the rehearsal has found that a version responds much worse to replayed requests, or loses data. */
export function hasRehearsalFoundRegression(progress: VersionProgress): boolean {
  return reasonCodeOf(findInconclusiveReason(progress)) === 'replay' || hasRehearsalFoundDataLoss(progress)
}

/** Whether the rehearsal has counted the data before and after the migration, and found that the version loses some of it (R28). */
export function hasRehearsalFoundDataLoss(progress: VersionProgress): boolean {
  return reasonCodeOf(findInconclusiveReason(progress)) === 'loss'
}

/**
 * Whether to announce that the rehearsal has found much worse responses or a loss of data. Other peers react to this announcement as they
 * do to an inconclusive trial. Returns false after a signed resume, so that a loss of data then stops only this peer.
 */
export function shouldAnnounceRehearsalRegression(
  { resumed }: Readonly<PeerState>,
  progress: VersionProgress
): boolean {
  return hasRehearsalFoundRegression(progress) && !resumed.has(progress.version)
}
