import { computeBackoffMs, type DataCountRequest, omitUndefined, planLeavesStateUnchanged } from '@instar/formats'
import { buildHostPlan, hostGoalForVersion } from '../../hosting/goal.js'
import { mustUpgradeDirectly } from '../../hosting/supervise.js'
import { buildDataCountRequest, mergeTestResults, recordRehearsalResult } from '../../state/rehearsal-findings.js'
import { explainBlockingFindings, rehearsalSummaryWithoutMeasurements } from '../../state/rehearsal-summary.js'
import { buildSampleReplayRequest, findReasonToSkipReplay } from '../../state/replays.js'
import type { LoadOutcome, RehearsalOutcome } from '../../state/input.js'
import type { MultiVersionUpgrade, PeerState } from '../../state/state.js'
import { findHaltOrFork } from '../../state/stop.js'
import { allocateEffectId, progressOf, setPhase, type StepContext } from '../../state/step-context.js'

const copyRetriesMax = 2

/** Returns the multi-version upgrade that leads to this version, while that upgrade's host switch or trial is in progress (§14). */
export function activeMultiVersionUpgrade(
  { walk }: Readonly<PeerState>,
  version: number
): MultiVersionUpgrade | undefined {
  return walk?.isBegun === true && walk.to === version ? walk : undefined
}

/** Whether a multi-version upgrade must stop because one of its versions is halted or forked (P1). */
export function isMultiVersionUpgradeStopped(state: Readonly<PeerState>, { from, to }: MultiVersionUpgrade): boolean {
  const covered = [...state.versions.values()].filter(each => each.version > from && each.version <= to)
  return covered.some(({ version, phase }) => phase !== 'superseded' && findHaltOrFork(state, version) !== undefined)
}

/** Handles the result of loading all steps of a multi-version upgrade in a test process, on an empty state. */
export function handleMultiVersionCodeLoadResult(
  context: StepContext,
  walk: MultiVersionUpgrade,
  outcome: LoadOutcome
): void {
  walk.effect = undefined
  if (outcome.ok) walk.isRehearsed = !maybeRehearseOnCopy(context, walk, outcome.hasReadEntry === true)
  else if (outcome.transient && outcome.needsConfig !== true) retryLater(context, walk)
  else failMultiVersionUpgrade(context, walk, outcome.step)
}

function retryLater({ state, now }: StepContext, walk: MultiVersionUpgrade): void {
  walk.retryMonoMs = now.monoMs + computeBackoffMs(state.config.timing, ++walk.attempt)
}

/**
 * Starts a rehearsal on a copy of the real state, if there is data to count or to replay. The versions in this upgrade have passed their
 * trials at other peers. But their transforms may still lose data that only this peer has (R28).
 */
function maybeRehearseOnCopy(context: StepContext, walk: MultiVersionUpgrade, hasReadEntry: boolean): boolean {
  const { state } = context
  const version = walk.to
  const plan = buildHostPlan(state, hostGoalForVersion(state, version), 0)
  const counts = findCountRequest(state, walk)
  const replays = (findReasonToSkipReplay(state, version) === undefined && !state.resumed.has(version)) || undefined
  const request = counts
    ? { counts }
    : replays && buildSampleReplayRequest(state, version, hasReadEntry && planLeavesStateUnchanged(plan))
  // Skip the rehearsal if the running version cannot start, because only a running host can copy the state.
  if (request === undefined || mustUpgradeDirectly(context)) return false
  walk.effect = allocateEffectId(context)
  context.effects.push({
    effect: 'rehearseState',
    id: walk.effect,
    version,
    plan,
    ...request,
    ...omitUndefined({ replays })
  })
  return true
}

/**
 * Returns the settings with which the rehearsal counts the data to detect a loss. They come from the last transform that needs such a
 * count. A transform needs the count even if a later version reverts that transform.
 */
function findCountRequest(state: PeerState, { to }: MultiVersionUpgrade): DataCountRequest | undefined {
  const { steps } = buildHostPlan(state, hostGoalForVersion(state, to), 0)
  const counted = steps.filter(({ transform }) => transform !== 'none')
  return counted.flatMap(step => buildDataCountRequest(state, step.to) ?? []).at(-1)
}

/**
 * Handles the result of rehearsing a multi-version upgrade on a copy of the state. If the rehearsal has not passed, the peer upgrades one
 * version at a time instead. The peer then stops before the version that is at fault.
 */
export function handleMultiVersionRehearsalResult(
  context: StepContext,
  walk: MultiVersionUpgrade,
  outcome: RehearsalOutcome
): void {
  walk.effect = undefined
  // Retry a transient failure, because a peer that has just come back online may still be starting its host.
  if (!outcome.ok && outcome.transient && walk.attempt < copyRetriesMax) return retryLater(context, walk)
  if (!outcome.ok) return failMultiVersionUpgrade(context, walk, undefined)
  const { stateVersion, atMs } = outcome.rehearsed
  const counts = findCountRequest(context.state, walk)
  const results = mergeTestResults(context.state, walk.to, { next: outcome.rehearsed, counts })
  // Keep the results of the data count and the replay, because the peer reports what it has tested. Drop the measured durations and sizes,
  // because they cover several versions together.
  const passed = {
    ...rehearsalSummaryWithoutMeasurements,
    stateVersion,
    atMs,
    ...results
  }
  if (explainBlockingFindings(passed) !== undefined) return failMultiVersionUpgrade(context, walk, undefined)
  walk.isRehearsed = true
  recordRehearsalResult(context, progressOf(context.state, walk.to), passed)
}

/**
 * Handles a failed multi-version upgrade. If it is known which version has failed (`step`), the peer upgrades to that version separately,
 * and may still combine the others. If not, the peer upgrades one version at a time. The failure is not persisted, so the peer may retry
 * the multi-version upgrade after a restart.
 */
export function failMultiVersionUpgrade(
  context: StepContext,
  walk: MultiVersionUpgrade,
  step: number | undefined
): void {
  const { state } = context
  state.oneByOne = step === undefined ? { first: walk.from + 1, last: walk.to } : { first: step, last: step }
  if (walk.isBegun) abortMultiVersionUpgrade(context, walk)
  else state.walk = undefined
}

/**
 * Ends a multi-version upgrade whose switch has not succeeded. If the peer was already serving the target version before the switch, it
 * continues to do so (phase `introduced`). Resetting the phase would unload the version's simulation object, and delete the data that only
 * this version stores.
 */
export function abortMultiVersionUpgrade(context: StepContext, { to }: MultiVersionUpgrade): void {
  setPhase(context, to, progressOf(context.state, to).readyMs === undefined ? 'known' : 'introduced')
}
