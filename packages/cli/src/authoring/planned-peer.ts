import {
  caughtUpMsOf,
  waveOverheadMs,
  wholeWords,
  type ClassUpgrade,
  type CodeRef,
  type Group,
  type PeerFacts,
  type ScheduleDecision,
  type ScheduleInputs,
  type SelfFacts,
  type Strategy
} from '@instar/core'
import { evaluateSchedule } from '@instar/node/schedule'
import { wait } from '@instar/scheduler'

type Upgrade = Pick<ClassUpgrade, 'schedule' | 'stableMs' | 'future' | 'probationMs' | 'program'>

/** A release, and the network as it is announced now. */
export interface RollOutInit {
  readonly version: number
  readonly nowMs: number
  /** When the release was built. Its deadline is a duration from that time. */
  readonly createdMs: number
  /** All members. A member has no `upgrade` if the release does not change its class. */
  readonly peers: ReadonlyArray<{ readonly facts: PeerFacts; readonly upgrade: Upgrade | undefined }>
  /** The live members that `peers` leaves out, such as those of other channels. They are up, and so count against no limit. */
  readonly others?: ReadonlyArray<{ readonly peer: string; readonly getsRelease: boolean }>
  readonly groups: readonly Group[]
  /** Runs an author's scheduling function. */
  readonly decide: (code: CodeRef, inputs: ScheduleInputs) => Promise<ScheduleDecision>
  /** In a large network, this signal ends the simulation at the next run of a scheduling function. */
  readonly signal?: AbortSignal
}

/** A decision to wait. */
export type Wait = Extract<ScheduleDecision, { decision: 'wait' }>

/** A reachable peer that has to upgrade. Its times are on the simulated wall clock, and Infinity until its wave begins. */
export interface PlannedPeer {
  readonly peer: string
  readonly facts: PeerFacts
  readonly upgrade: Upgrade
  readonly readyMs: number
  startMs: number
  endMs: number
  approved: boolean
  /** Why the peer has waited last. */
  wait?: Wait
  isLimited: boolean
}

/** One hour. */
export const hourMs = 3_600_000
/** A wait that names no end counts as endless after this time, in which every weekly window has opened. */
export const idleMsMax = 8 * 24 * hourMs

/** Whether a peer is neither silent nor blocked. */
export function takesPart({ reachable, isBlocked }: PeerFacts): boolean {
  return reachable && isBlocked !== true
}

/** Returns the time from the start of a peer's upgrade until the others know of its commit. */
export function trialMs({ upgrade }: PlannedPeer): number {
  return waveOverheadMs + Math.max(upgrade.stableMs, caughtUpMsOf(upgrade))
}

/** The inputs of a schedule that do not describe the peer that evaluates it. */
export type NetworkView = Omit<ScheduleInputs, 'self' | 'approved' | 'stableMs'>

/** Returns why a strategy makes a peer wait. If the peer needs an approval, it gets one at once. */
export async function askSchedule(
  strategy: Strategy,
  planned: PlannedPeer,
  view: NetworkView,
  decide: RollOutInit['decide']
): Promise<Wait | undefined> {
  const { facts, approved, readyMs, upgrade } = planned
  const { peer, groups, labels, running, place } = facts
  const self: SelfFacts = {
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
  if (!outcome.ok) return wait(`the schedule fails: ${wholeWords(outcome.cause)}`)
  const { decision } = outcome
  if (decision.decision === 'upgrade') return undefined
  // With `or`, the peer has a way that needs no approval.
  if (decision.kind !== 'approval' || approved || upgrade.schedule.strategy.type === 'any') return decision
  planned.approved = true
  planned.wait = decision
  return askSchedule(strategy, planned, view, decide)
}
