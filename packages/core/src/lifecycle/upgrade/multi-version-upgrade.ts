import { backoffMs } from '../../config.js'
import type { CountOrder } from '../../health/data-count.js'
import { keepsState } from '../../host-plan/host-plan.js'
import { goalAt, planOf } from '../../hosting/goal.js'
import { isLooping } from '../../hosting/supervise.js'
import { defined } from '../../primitives/defined.js'
import { countOrderFor, reconcileCount } from '../../state/counts.js'
import { unmeasured, whyCaught } from '../../state/rehearsed-state.js'
import { keepRehearsed, toSampleOrder, whyNoReplay } from '../../state/replays.js'
import type { LoadOutcome, RehearsalOutcome } from '../../state/input.js'
import type { PeerState, Walk } from '../../state/state.js'
import { haltOrForkOf } from '../../state/stop.js'
import { nextEffectId, progressOf, setPhase, type Turn } from '../../state/turn.js'

const copyRetriesMax = 2

/** Returns the multi-version upgrade that leads to this version, while that upgrade's host switch or trial is in progress (§14). */
export function walkTo({ walk }: Readonly<PeerState>, version: number): Walk | undefined {
  return walk?.isBegun === true && walk.to === version ? walk : undefined
}

/** Whether a multi-version upgrade must stop because one of its versions is halted or forked (P1). */
export function isWalkStopped(state: Readonly<PeerState>, { from, to }: Walk): boolean {
  const walked = [...state.versions.values()].filter(each => each.version > from && each.version <= to)
  return walked.some(({ version, phase }) => phase !== 'superseded' && haltOrForkOf(state, version) !== undefined)
}

/** Handles the result of loading all steps of a multi-version upgrade in a test process, on an empty state. */
export function walkRehearsed(turn: Turn, walk: Walk, outcome: LoadOutcome): void {
  walk.effect = undefined
  if (outcome.ok) walk.isRehearsed = !maybeRehearseOnCopy(turn, walk, outcome.hasReadEntry === true)
  else if (outcome.transient && outcome.needsConfig !== true) retryLater(turn, walk)
  else walkFailed(turn, walk, outcome.step)
}

function retryLater({ state, now }: Turn, walk: Walk): void {
  walk.retryMonoMs = now.monoMs + backoffMs(state.config.timing, ++walk.attempt)
}

/**
 * Starts a rehearsal on a copy of the real state, if there is data to count or to replay. Other peers have passed these versions, but this
 * peer's data may suffer losses that theirs did not (R28).
 */
function maybeRehearseOnCopy(turn: Turn, walk: Walk, hasReadEntry: boolean): boolean {
  const { state } = turn
  const version = walk.to
  const plan = planOf(state, goalAt(state, version), 0)
  const counts = findCountOrder(state, walk)
  const replays = (whyNoReplay(state, version) === undefined && !state.resumed.has(version)) || undefined
  const order = counts ? { counts } : replays && toSampleOrder(state, version, hasReadEntry && keepsState(plan))
  // Only a running host can copy the state.
  if (order === undefined || isLooping(turn)) return false
  walk.effect = nextEffectId(turn)
  turn.effects.push({ effect: 'rehearseState', id: walk.effect, version, plan, ...order, ...defined({ replays }) })
  return true
}

/**
 * Returns the request to count the data, for the last transform that needs a count. That transform needs the count even if a later version
 * reverts it.
 */
function findCountOrder(state: PeerState, { to }: Walk): CountOrder | undefined {
  const { steps } = planOf(state, goalAt(state, to), 0)
  const counted = steps.filter(({ transform }) => transform === 'whole' || transform === 'entries')
  return counted.flatMap(step => countOrderFor(state, step.to) ?? []).at(-1)
}

/**
 * Handles the result of rehearsing a multi-version upgrade on a copy of the state. Unless it has passed, the peer upgrades one version at a
 * time, and so stops before the version that is at fault.
 */
export function walkRehearsedOnCopy(turn: Turn, walk: Walk, outcome: RehearsalOutcome): void {
  walk.effect = undefined
  // A peer that has just returned may still be starting its host.
  if (!outcome.ok && outcome.transient && walk.attempt < copyRetriesMax) return retryLater(turn, walk)
  if (!outcome.ok) return walkFailed(turn, walk, undefined)
  const count = reconcileCount(outcome.rehearsed.count, undefined, findCountOrder(turn.state, walk))
  const { stateVersion, atMs, replay } = outcome.rehearsed
  const { routes: _, ...kept } = replay ?? { reads: 0, differences: [] }
  // Keep what was tested, for the peer's report. Drop the times and sizes, because they belong to no single version.
  const passed = { ...unmeasured, stateVersion, atMs, ...defined({ count, replay: replay && kept }) }
  if (whyCaught(passed) !== undefined) return walkFailed(turn, walk, undefined)
  walk.isRehearsed = true
  keepRehearsed(turn, progressOf(turn.state, walk.to), passed)
}

/**
 * Handles a failed multi-version upgrade. If the faulty version is known, only that version gets a separate upgrade. Otherwise the peer
 * upgrades one version at a time. The failure is not persisted, so the peer may retry the multi-version upgrade after a restart.
 */
export function walkFailed(turn: Turn, walk: Walk, step: number | undefined): void {
  const { state } = turn
  state.oneByOne = step === undefined ? { first: walk.from + 1, last: walk.to } : { first: step, last: step }
  if (walk.isBegun) abortWalk(turn, walk)
  else state.walk = undefined
}

/**
 * Ends a multi-version upgrade whose host switch has not succeeded. A version that was introduced before stays introduced. Otherwise the
 * host would unload its simulation object, and delete the data that only this version stores.
 */
export function abortWalk(turn: Turn, { to }: Walk): void {
  setPhase(turn, to, progressOf(turn.state, to).readyMs === undefined ? 'known' : 'introduced')
}
