import { backoffMs } from '../../config.js'
import { caughtBy } from '../../health/replay.js'
import { keepsState } from '../../host-plan/host-plan.js'
import { goalAt, planOf } from '../../hosting/goal.js'
import { isLooping } from '../../hosting/supervise.js'
import { whyNoReplay } from '../../state/replays.js'
import type { LoadOutcome, RehearsalOutcome } from '../../state/input.js'
import type { PeerState, Walk } from '../../state/state.js'
import { haltOrForkOf } from '../../state/stop.js'
import { nextEffectId, progressOf, setPhase, type Turn } from '../../state/turn.js'

/** Returns the multi-version upgrade that leads to this version, while that upgrade's host switch or trial is in progress (§14). */
export function walkTo({ walk }: Readonly<PeerState>, version: number): Walk | undefined {
  return walk?.isBegun === true && walk.to === version ? walk : undefined
}

/** Whether a multi-version upgrade must stop because one of its versions is halted or forked (P1). */
export function isWalkStopped(state: Readonly<PeerState>, { from, to }: Walk): boolean {
  const walked = [...state.versions.values()].filter(each => each.version > from && each.version <= to)
  return walked.some(({ version, phase }) => phase !== 'superseded' && haltOrForkOf(state, version) !== undefined)
}

export function walkRehearsed(turn: Turn, walk: Walk, outcome: LoadOutcome): void {
  walk.effect = undefined
  if (outcome.ok) walk.isRehearsed = !(outcome.hasReadEntry === true && maybeReplaySample(turn, walk))
  else if (outcome.transient && outcome.needsConfig !== true) {
    walk.attempt++
    walk.retryMonoMs = turn.now.monoMs + backoffMs(turn.state.config.timing, walk.attempt)
  } else walkFailed(turn, walk, outcome.step)
}

/** Starts a replay of stored entries, if the last version gets them as they are. Returns whether it has started one. */
function maybeReplaySample(turn: Turn, walk: Walk): boolean {
  const { state } = turn
  const version = walk.to
  const plan = planOf(state, goalAt(state, version), 0)
  if (!keepsState(plan) || whyNoReplay(state, version) !== undefined || state.resumed.has(version)) return false
  if (isLooping(turn)) return false
  walk.effect = nextEffectId(turn)
  turn.effects.push({ effect: 'rehearseState', id: walk.effect, version, plan, replays: true, isSample: true })
  return true
}

/** Unless the replay has passed, the peer upgrades one version at a time. It then stops before the version that refuses its entries. */
export function walkReplayed(turn: Turn, walk: Walk, outcome: RehearsalOutcome): void {
  walk.effect = undefined
  if (outcome.ok && caughtBy(outcome.rehearsed.replay) === undefined) walk.isRehearsed = true
  else walkFailed(turn, walk, undefined)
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
