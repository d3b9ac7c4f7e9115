// Predicts the roll-out of a release by running its schedule on a simulated clock. The peers that may upgrade at the same moment form a wave.
//
// The simulation assumes that peers are idle, trials succeed, operators approve at once, and unreachable and blocked peers never recover.
// It ignores the deadline, so that it can report which peers the deadline would force to upgrade early.

import {
  estimateIntroductionMs,
  formatDuration,
  formatShortPeerIds,
  type RemotePeerAttributes,
  toWavePeer
} from '@instar/formats'
import { isActiveInRollOut, type RollOutSimulationInit, type SimulatedRollOutPeer } from './planned-peer.js'
import { RollOutSimulation } from './roll-out-simulation.js'

/** The predicted roll-out. Its times are relative to the publication, and exclude downloads and transforms. */
export interface RollOutPlan {
  /** The waves in order. A wave's `waits` lists why its peers had to wait. It contains the last reason of each peer, without duplicates. */
  readonly waves: ReadonlyArray<{
    readonly afterMs: number
    readonly peers: readonly string[]
    readonly waits: readonly string[]
  }>
  /** The expected duration. Absent if some reachable peer never starts its upgrade in the simulation. */
  readonly durationMs?: number
  /** The peers whose operators must approve. */
  readonly approvals: readonly string[]
  /** Set if, to save time, the simulation has run a scheduling function once for each set of similar peers instead of once for each peer. */
  readonly isSampled?: true
  readonly warnings: readonly string[]
}

/** In a network with at most this many members, the simulation evaluates the schedule for each peer. That takes quadratic time. */
const exactSimulationPeersMax = 100

/** Predicts the waves of a release. A scheduling function that fails makes its peer wait, as it does in a real roll-out. */
export async function simulateRollOut(
  init: RollOutSimulationInit,
  isLarge = init.peers.length > exactSimulationPeersMax
): Promise<RollOutPlan> {
  const { peers, planned } = createSimulatedPeers(init)
  const simulation = new RollOutSimulation(init, peers, planned, isLarge)
  const hasEnded = await simulation.run()
  const plan = summarizeRollOut(init, [...planned.values()], hasEnded)
  return isLarge && simulation.hasSchedulingFunction ? { ...plan, isSampled: true } : plan
}

/**
 * Returns the state in which a simulation starts. `peers` has all members, sorted by peer id, like the lists that a real schedule gets.
 * `planned` has the peers that must upgrade.
 */
export function createSimulatedPeers(init: RollOutSimulationInit): {
  peers: readonly RemotePeerAttributes[]
  planned: ReadonlyMap<string, SimulatedRollOutPeer>
} {
  const sorted = init.peers.toSorted((a, b) => (a.facts.peer < b.facts.peer ? -1 : 1))
  const lastToFirst = sorted.filter(each => isActiveInRollOut(each.facts)).sort((a, b) => b.facts.place - a.facts.place)
  const firsts = new Map(lastToFirst.map(({ facts }) => [facts.class, facts]))
  const peers = sorted.map(({ facts }) => (firsts.get(facts.class) === facts ? { ...facts, place: 0 } : facts))
  const present = peers.filter(isActiveInRollOut)
  const loadingMs = new Map<string, number>()
  const planned = new Map<string, SimulatedRollOutPeer>()
  for (const [index, facts] of peers.entries()) {
    const upgrade = sorted[index]?.upgrade
    if (upgrade === undefined || !isActiveInRollOut(facts)) continue
    const loadedMs =
      loadingMs.get(facts.class) ??
      estimateIntroductionMs(
        upgrade,
        present.filter(each => each.class === facts.class).map(each => toWavePeer(each, 'waiting'))
      )
    loadingMs.set(facts.class, loadedMs)
    planned.set(facts.peer, {
      peer: facts.peer,
      facts,
      upgrade,
      readyMs: init.nowMs + loadedMs,
      startMs: Infinity,
      endMs: Infinity,
      approved: false,
      isLimited: false
    })
  }
  return { peers, planned }
}

/** Builds the plan from the peers of a finished simulation. `hasEnded` is false if the simulation was aborted. */
export function summarizeRollOut(
  { nowMs, createdMs }: RollOutSimulationInit,
  planned: readonly SimulatedRollOutPeer[],
  hasEnded: boolean
): RollOutPlan {
  const begun = planned.filter(each => each.startMs < Infinity).sort((a, b) => a.startMs - b.startMs)
  const waiting = planned.filter(each => each.startMs === Infinity)
  return {
    waves: [...Map.groupBy(begun, each => each.startMs)].map(([startMs, peers]) => ({
      afterMs: startMs - nowMs,
      peers: peers.map(each => each.peer),
      waits: [...new Set(peers.flatMap(each => each.wait?.reason ?? []))]
    })),
    ...(waiting.length === 0 && { durationMs: begun.reduce((ms, each) => Math.max(ms, each.endMs - nowMs), 0) }),
    approvals: begun.filter(each => each.approved).map(each => each.peer),
    warnings: [...warnOfLatePeers(begun, createdMs), ...warnOfStuckPeers(waiting, createdMs, hasEnded)]
  }
}

function computeAllowedMs({ upgrade }: SimulatedRollOutPeer, createdMs: number): number {
  return Date.parse(upgrade.schedule.deadline) - createdMs
}

function warnOfLatePeers(begun: readonly SimulatedRollOutPeer[], createdMs: number): string[] {
  // Ignore the peers that waited because too many members of their group were down. The deadline never overrides a group's limit, so it
  // would not make these peers upgrade earlier.
  const late = begun.filter(each => !each.isLimited && each.startMs > each.readyMs + computeAllowedMs(each, createdMs))
  const last = late.at(-1)
  if (last === undefined) return []
  return [
    `The deadline is shorter than the schedule: after ${formatDuration(computeAllowedMs(last, createdMs))}, ${formatPeerNames(late)} would upgrade regardless of the schedule. Give a --deadline of more than ${formatDuration(last.startMs - last.readyMs)}.`
  ]
}

function warnOfStuckPeers(waiting: readonly SimulatedRollOutPeer[], createdMs: number, hasEnded: boolean): string[] {
  return [...Map.groupBy(waiting, each => each.isLimited).values()].flatMap(peers => {
    const [first] = peers
    if (first === undefined) return []
    const reason = first.wait === undefined ? '' : ` (${first.wait.reason})`
    if (!hasEnded)
      return `This roll-out is too large to simulate to its end. It has not reached ${formatPeerNames(peers)}${reason}.`
    if (first.isLimited)
      return `${formatPeerNames(peers)} cannot upgrade until the limit of a group allows it${reason}.`
    return `The schedule never lets ${formatPeerNames(peers)} upgrade${reason}. Only the deadline ends that wait, after ${formatDuration(computeAllowedMs(first, createdMs))}.`
  })
}

function formatPeerNames(peers: readonly SimulatedRollOutPeer[]): string {
  return formatShortPeerIds(peers.map(each => each.peer))
}
