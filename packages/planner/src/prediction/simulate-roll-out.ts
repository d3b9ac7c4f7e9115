// Predicts the roll-out of a release by running the real schedule for each peer, on a simulated clock. In each round, all waiting peers see
// the same state of the others. The peers that may upgrade form a wave. Then the clock jumps to the next moment at which a decision can
// change.
// For a large network, large-roll-out.ts replaces these rounds with a faster method.
//
// The simulation assumes that peers are idle, trials succeed, operators approve at once, and unreachable and blocked peers never recover.
// It ignores the deadline, so that it can report which peers the deadline would force to upgrade early.

import {
  estimateIntroductionMs,
  flattenStrategy,
  formatDuration,
  formatShortPeerIds,
  hasWaves,
  listSchedulingFunctions,
  nextWindowOpeningMs,
  type RemotePeerAttributes,
  roundRollOutPosition,
  toWavePeer
} from '@instar/core'
import { SimulatedGroupLimits } from './group-limits.js'
import { LargeRollOutSimulation } from './large-roll-out.js'
import {
  evaluatePeerSchedule,
  hourMs,
  isActiveInRollOut,
  simulatedIdleMsMax,
  type RollOutSimulationInit,
  type SharedScheduleInputs,
  type SimulatedRollOutPeer
} from './planned-peer.js'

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

const minuteMs = 60_000
/**
 * In a network with at most this many members, the simulation evaluates the schedule for each waiting peer in each round. That takes
 * quadratic time, so larger networks use a faster method.
 */
const exactSimulationPeersMax = 100
/**
 * The work budget of a simulation. The simulation ends when it has used up the budget, which takes a few seconds. One evaluation of a
 * schedule costs one unit for each member, plus `sandboxWorkUnits` for each scheduling function.
 */
const workUnitsMax = 5_000_000
const sandboxWorkUnits = 2000

/** Predicts the waves of a release. A scheduling function that fails makes its peer wait, as it does in a real roll-out. */
export function simulateRollOut(
  init: RollOutSimulationInit,
  isLarge = init.peers.length > exactSimulationPeersMax
): Promise<RollOutPlan> {
  return new RollOutSimulation(init).run(isLarge)
}

class RollOutSimulation {
  readonly #init: RollOutSimulationInit
  /** All members, sorted by peer id, like the lists that a real schedule gets. */
  readonly #peers: readonly RemotePeerAttributes[]
  readonly #planned = new Map<string, SimulatedRollOutPeer>()
  #nowMs: number
  #work = 0

  constructor(init: RollOutSimulationInit) {
    this.#init = init
    this.#nowMs = init.nowMs
    const peers = init.peers.toSorted((a, b) => (a.facts.peer < b.facts.peer ? -1 : 1))
    const lastToFirst = peers
      .filter(each => isActiveInRollOut(each.facts))
      .sort((a, b) => b.facts.place - a.facts.place)
    const firsts = new Map(lastToFirst.map(({ facts }) => [facts.class, facts]))
    this.#peers = peers.map(({ facts }) => (firsts.get(facts.class) === facts ? { ...facts, place: 0 } : facts))
    const present = this.#peers.filter(isActiveInRollOut)
    const loadingMs = new Map<string, number>()
    for (const [index, facts] of this.#peers.entries()) {
      const upgrade = peers[index]?.upgrade
      if (upgrade === undefined || !isActiveInRollOut(facts)) continue
      const loadedMs =
        loadingMs.get(facts.class) ??
        estimateIntroductionMs(
          upgrade,
          present.filter(each => each.class === facts.class).map(each => toWavePeer(each, 'waiting'))
        )
      loadingMs.set(facts.class, loadedMs)
      const readyMs = init.nowMs + loadedMs
      this.#planned.set(facts.peer, {
        peer: facts.peer,
        facts,
        upgrade,
        readyMs,
        startMs: Infinity,
        endMs: Infinity,
        approved: false,
        isLimited: false
      })
    }
  }

  async run(isLarge: boolean): Promise<RollOutPlan> {
    const large = isLarge ? new LargeRollOutSimulation(this.#init, this.#peers, this.#planned) : undefined
    const hasEnded = await (large?.run() ?? this.#runRounds())
    const { nowMs } = this.#init
    const begun = [...this.#planned.values()]
      .filter(each => each.startMs < Infinity)
      .sort((a, b) => a.startMs - b.startMs)
    return {
      waves: [...Map.groupBy(begun, each => each.startMs)].map(([startMs, peers]) => ({
        afterMs: startMs - nowMs,
        peers: peers.map(each => each.peer),
        waits: [...new Set(peers.flatMap(each => each.wait?.reason ?? []))]
      })),
      ...(begun.length === this.#planned.size && {
        durationMs: begun.reduce((ms, each) => Math.max(ms, each.endMs - nowMs), 0)
      }),
      approvals: begun.filter(each => each.approved).map(each => each.peer),
      ...(large?.hasSchedulingFunction === true && { isSampled: true }),
      warnings: [...this.#warnOfLatePeers(begun), ...this.#warnOfStuckPeers(hasEnded)]
    }
  }

  #waiting(): SimulatedRollOutPeer[] {
    return [...this.#planned.values()].filter(each => each.startMs === Infinity)
  }

  /** Runs rounds until no waiting peer can start any more. Returns false if the rounds have used up `workUnitsMax`. */
  async #runRounds(): Promise<boolean> {
    const limits = new SimulatedGroupLimits(this.#init, this.#peers, this.#planned)
    while (this.#nowMs < Infinity && this.#work < workUnitsMax && this.#waiting().length > 0) {
      await this.#runRound(limits)
      this.#nowMs = this.#findNextEventMs()
    }
    return this.#work < workUnitsMax
  }

  async #runRound(limits: SimulatedGroupLimits): Promise<void> {
    const peers = this.#peers.map(each => this.#withSimulatedPhase(each))
    for (const self of peers) {
      const planned = this.#planned.get(self.peer)
      if (planned === undefined || self.phase !== 'waiting' || this.#work >= workUnitsMax) continue
      const { strategy } = planned.upgrade.schedule
      this.#work += peers.length + sandboxWorkUnits * listSchedulingFunctions(strategy).length
      const bySchedule = await evaluatePeerSchedule(
        strategy,
        planned,
        this.#buildScheduleInputs(planned, self, peers),
        this.#init.decide
      )
      const waits = bySchedule ?? limits.findWait(planned, this.#nowMs)
      if (waits === undefined) {
        limits.beginUpgrade(planned, this.#nowMs)
      } else {
        planned.wait = waits
        planned.isLimited = bySchedule === undefined
      }
    }
  }

  #withSimulatedPhase(facts: RemotePeerAttributes): RemotePeerAttributes {
    if (!isActiveInRollOut(facts)) return facts
    const { readyMs = 0, startMs = 0, endMs = 0 } = this.#planned.get(facts.peer) ?? {}
    if (this.#nowMs < startMs) return { ...facts, phase: this.#nowMs < readyMs ? 'introducing' : 'waiting' }
    return { ...facts, running: this.#init.version, phase: this.#nowMs < endMs ? 'trial' : 'committed' }
  }

  #buildScheduleInputs(
    { upgrade }: SimulatedRollOutPeer,
    self: RemotePeerAttributes,
    peers: readonly RemotePeerAttributes[]
  ): SharedScheduleInputs {
    const isWholeClass = hasWaves(upgrade.schedule.strategy)
    const isListed = (each: RemotePeerAttributes): boolean =>
      each.class === self.class && (isWholeClass || each.groups.some(group => self.groups.includes(group)))
    const others = peers.filter(each => each !== self)
    return {
      version: this.#init.version,
      nowMs: this.#nowMs,
      isWholeClass,
      members: others.filter(isListed),
      counts: others
        .filter(each => !isListed(each))
        .map(({ peer, ...each }) => ({ ...each, place: roundRollOutPosition(each.place), count: 1, named: [peer] }))
    }
  }

  /** Returns the next moment at which a decision can change, or Infinity. */
  #findNextEventMs(): number {
    const nowMs = this.#nowMs
    const known = [...this.#planned.values()]
      .flatMap(each => [each.readyMs, each.startMs < Infinity ? each.endMs : (each.wait?.untilMs ?? 0)])
      .sort((a, b) => a - b)
    const knownMs = known.find(ms => ms > nowMs) ?? Infinity
    const idleMs = nowMs - Math.max(this.#init.nowMs, known.findLast(ms => ms <= nowMs) ?? 0)
    if (idleMs > simulatedIdleMsMax) return knownMs
    const parts = [...new Set(this.#waiting().flatMap(each => flattenStrategy(each.upgrade.schedule.strategy)))]
    const windows = parts.filter(each => each.type === 'window')
    const opensMs = (windows.length === 0 ? undefined : nextWindowOpeningMs(windows, nowMs)) ?? Infinity
    // A scheduling function's decision can depend on the time, even if the function does not say when its wait ends. So run the function
    // again at least every hour.
    const stepMsMax = parts.some(each => each.type === 'function') ? hourMs : Infinity
    const againMs = nowMs + Math.min(Math.max(minuteMs, idleMs), stepMsMax)
    return Math.min(knownMs, againMs, opensMs > nowMs ? opensMs : Infinity)
  }

  #allowedMs({ upgrade }: SimulatedRollOutPeer): number {
    return Date.parse(upgrade.schedule.deadline) - this.#init.createdMs
  }

  #warnOfLatePeers(begun: readonly SimulatedRollOutPeer[]): string[] {
    // Ignore the peers that waited because too many members of their group were down. The deadline never overrides a group's limit, so it
    // would not make these peers upgrade earlier.
    const late = begun.filter(each => !each.isLimited && each.startMs > each.readyMs + this.#allowedMs(each))
    const last = late.at(-1)
    if (last === undefined) return []
    return [
      `The deadline is shorter than the schedule: after ${formatDuration(this.#allowedMs(last))}, ${formatPeerNames(late)} would upgrade regardless of the schedule. Give a --deadline of more than ${formatDuration(last.startMs - last.readyMs)}.`
    ]
  }

  #warnOfStuckPeers(hasEnded: boolean): string[] {
    return [...Map.groupBy(this.#waiting(), each => each.isLimited).values()].flatMap(peers => {
      const [first] = peers
      if (first === undefined) return []
      const reason = first.wait === undefined ? '' : ` (${first.wait.reason})`
      if (!hasEnded)
        return `This roll-out is too large to simulate to its end. It has not reached ${formatPeerNames(peers)}${reason}.`
      if (first.isLimited)
        return `${formatPeerNames(peers)} cannot upgrade until the limit of a group allows it${reason}.`
      return `The schedule never lets ${formatPeerNames(peers)} upgrade${reason}. Only the deadline ends that wait, after ${formatDuration(this.#allowedMs(first))}.`
    })
  }
}

function formatPeerNames(peers: readonly SimulatedRollOutPeer[]): string {
  return formatShortPeerIds(peers.map(each => each.peer))
}
