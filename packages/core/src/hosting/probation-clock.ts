// Decides when a probation ends. It is measured on the serving clock (§15).

import { findClassUpgrade, formatDuration } from '@instar/formats'
import type { Now } from '../now.js'
import type { PeerState, VersionProgress } from '../state/state.js'
import { wakeAtMonotonicTime, type StepContext } from '../state/step-context.js'
import { listVersionsSupersededBy } from '../state/upgrade-path.js'
import type { Wait } from '../state/wait.js'
import { findOutageWait } from './outage-wait.js'
import { isServing, servingMs } from './serving-clock.js'

/** Returns why a version's probation has not ended. Its time passes only while the peer can serve. */
export function findProbationWait(state: PeerState, progress: VersionProgress, now: Now): Wait | undefined {
  const isOver = !isProbationExtended(progress) && computeProbationLeftMs(state, progress, now) <= 0
  if (isOver && state.host.status === 'up') return undefined
  const reason = `watching the new code for crashes for ${formatDuration(probationMsOf(state, progress))}`
  const outage = isRepairDuringOutage(state, progress) ? undefined : findOutageWait(state, now, 'probation')
  return outage ?? { code: 'probation', reason }
}

/** Requests that the rules run again when a version's probation has lasted long enough. */
export function wakeAtEndOfProbation(context: StepContext, progress: VersionProgress): void {
  const { state, now } = context
  const leftMs = computeProbationLeftMs(state, progress, now)
  if (leftMs > 0 && (isServing(state) || isRepairDuringOutage(state, progress)))
    wakeAtMonotonicTime(context, now.monoMs + leftMs)
}

function computeProbationLeftMs(state: PeerState, progress: VersionProgress, now: Now): number {
  const { outageMonoMs } = state.downtime
  const outageMs = isRepairDuringOutage(state, progress) ? now.monoMs - Math.max(outageMonoMs, state.host.upMonoMs) : 0
  return progress.stableSinceMs + probationMsOf(state, progress) - servingMs(state, now) - outageMs
}

function probationMsOf({ log, lineage }: PeerState, { version }: VersionProgress): number {
  return (lineage && findClassUpgrade(log, lineage, version))?.probationMs ?? 0
}

/** A failed probe extends the probation, until a later probe succeeds or so many probes have failed that the version fails. */
function isProbationExtended({ probation, missedProbation }: VersionProgress): boolean {
  return probation.probes.missed > 0 && !probation.missedBefore && !missedProbation
}

/** A repair does not wait for the end of an outage, because the version that it replaces may be the cause. Its probation goes on. */
function isRepairDuringOutage(state: PeerState, { version }: VersionProgress): boolean {
  return state.host.status === 'up' && !isServing(state) && listVersionsSupersededBy(state, version).length > 0
}
