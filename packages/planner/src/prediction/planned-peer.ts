import type { AvailabilityGroup } from '@instar/core'
import {
  fullTextOf,
  requiredHealthyDurationMs,
  waveOverheadMs,
  type ClassUpgrade,
  type CodeRef,
  type LocalPeerAttributes,
  type RemotePeerAttributes,
  type ScheduleDecision,
  type ScheduleInputs,
  type Strategy
} from '@instar/formats'
import { wait } from '@instar/scheduler'
import { evaluateSchedule } from '@instar/scheduler/evaluate-schedule'

type Upgrade = Pick<ClassUpgrade, 'schedule' | 'stableMs' | 'future' | 'probationMs' | 'program'>

/** The inputs of a simulated roll-out: a release, and the members according to their current announcements. */
export interface RollOutSimulationInit {
  readonly version: number
  readonly nowMs: number
  /** The time when the release was built. The roll-out is allowed to take as long as the period from this time to the schedule's deadline. */
  readonly createdMs: number
  /** All members. A member has no `upgrade` if the release does not change its class. */
  readonly peers: ReadonlyArray<{ readonly facts: RemotePeerAttributes; readonly upgrade: Upgrade | undefined }>
  /** The live members that `peers` leaves out, such as those of other channels. They are up, and so count against no limit. */
  readonly others?: ReadonlyArray<{ readonly peer: string; readonly getsRelease: boolean }>
  readonly groups: readonly AvailabilityGroup[]
  /** Runs an author's scheduling function. */
  readonly decide: (code: CodeRef, inputs: ScheduleInputs) => Promise<ScheduleDecision>
  /** Aborting this signal ends the simulation at the next run of a scheduling function. */
  readonly signal?: AbortSignal
}

/** A decision to wait. */
export type WaitDecision = Extract<ScheduleDecision, { decision: 'wait' }>

/**
 * A reachable peer that has to upgrade in a simulated roll-out. Its times are on the simulated wall clock. `startMs` and `endMs` are
 * Infinity until its wave begins.
 */
export interface SimulatedRollOutPeer {
  readonly peer: string
  readonly facts: RemotePeerAttributes
  readonly upgrade: Upgrade
  readonly readyMs: number
  startMs: number
  endMs: number
  approved: boolean
  /** The most recent reason why the peer had to wait. */
  wait?: WaitDecision
  isLimited: boolean
}

/** One hour. */
export const hourMs = 3_600_000
/**
 * If a simulated roll-out makes no progress for this long, the simulation gives up on the peers whose wait has no known end. The limit
 * exceeds a week, so that every weekly maintenance window opens at least once.
 */
export const simulatedIdleMsMax = 8 * 24 * hourMs

/** Whether a peer is reachable, and is not blocked by a local problem such as a full disk. */
export function isActiveInRollOut({ reachable, isBlocked }: RemotePeerAttributes): boolean {
  return reachable && isBlocked !== true
}

/** Estimates the time from the start of a peer's upgrade until the other peers learn that it has committed. */
export function estimateTrialMs({ upgrade }: SimulatedRollOutPeer): number {
  return waveOverheadMs + Math.max(upgrade.stableMs, requiredHealthyDurationMs(upgrade))
}

/** The inputs of a schedule that are the same for all peers. They omit the fields about the peer that evaluates the schedule. */
export type SharedScheduleInputs = Omit<ScheduleInputs, 'self' | 'approved' | 'stableMs'>

/**
 * Evaluates a strategy for one peer. Returns the reason to wait, or undefined if the peer may upgrade. The simulation grants a required
 * approval immediately.
 */
export async function evaluatePeerSchedule(
  strategy: Strategy,
  planned: SimulatedRollOutPeer,
  view: SharedScheduleInputs,
  decide: RollOutSimulationInit['decide']
): Promise<WaitDecision | undefined> {
  const { facts, approved, readyMs, upgrade } = planned
  const { peer, groups, labels, running, place } = facts
  const self: LocalPeerAttributes = {
    peer,
    class: facts.class,
    groups,
    labels,
    running,
    place,
    phase: 'waiting',
    callsPerSecond: 0,
    stateBytes: 0,
    readyMs,
    freeSinceMs: readyMs
  }
  const outcome = await evaluateSchedule(strategy, { self, approved, stableMs: upgrade.stableMs, ...view }, decide)
  if (!outcome.ok) return wait(`the schedule fails: ${fullTextOf(outcome.cause)}`)
  const { decision } = outcome
  if (decision.decision === 'upgrade') return undefined
  // Do not simulate the operator's approval if the strategy uses `or`, because the peer can then upgrade through another alternative,
  // without an approval.
  if (decision.kind !== 'approval' || approved || upgrade.schedule.strategy.type === 'any') return decision
  planned.approved = true
  planned.wait = decision
  return evaluatePeerSchedule(strategy, planned, view, decide)
}
