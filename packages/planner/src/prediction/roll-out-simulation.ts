// A network can have too many peers to evaluate the schedule for each of them again and again. So the simulation evaluates it about once
// per peer:
//
// 1. A `WaveTracker` determines when the waves allow a peer to upgrade.
// 2. The peer then joins a queue of similar peers, in roll-out order.
// 3. The schedule's other conditions and the groups' limits are evaluated only for the first peer of each queue. The other peers wait
//    behind it.
//
// Running a scheduling function is slow. So once it returns `go()` for one peer, that result applies to a whole sample. If the schedule
// uses `or`, each alternative has its own `WaveTracker` and queues.
//
// A small network needs no samples. Each of its peers has a queue of its own, and a scheduling function gets the same inputs as at that peer.

import { roundRollOutPosition } from '@instar/core'
import {
  buildUpgradeWaveOrder,
  flattenStrategy,
  hasWaves,
  isInMaintenanceWindow,
  isInStage,
  listSchedulingFunctions,
  nextWindowOpeningMs,
  toWavePeer,
  type CodeRef,
  type RemotePeerAttributes,
  type ScheduleInputs,
  type SimpleStrategy,
  type Strategy,
  type WaveStatus
} from '@instar/formats'
import { go, wait } from '@instar/scheduler'
import { SimulatedGroupLimits } from './group-limits.js'
import { createSampleForEachPeer, dividePeersIntoSamples, sampleToPeerCounts, type PeerSample } from './peer-samples.js'
import {
  estimateTrialMs,
  evaluatePeerSchedule,
  hourMs,
  isActiveInRollOut,
  simulatedIdleMsMax,
  type RollOutSimulationInit,
  type SimulatedRollOutPeer,
  type WaitDecision
} from './planned-peer.js'
import { WaveTracker } from './wave-tracker.js'

/** A first-in, first-out queue of peers. */
interface Queue {
  readonly peers: SimulatedRollOutPeer[]
  nextIndex: number
}

/**
 * A queue of similar peers that the waves already allow to upgrade. `wait` and `isLimited` say why the queue is blocked. They are copied
 * from the last of its peers that had to wait.
 */
interface EligibleQueue extends Queue, Pick<SimulatedRollOutPeer, 'wait' | 'isLimited'> {
  /** The strategy's conditions other than its waves, such as a maintenance window. Undefined if the strategy consists only of waves. */
  readonly conditions: Strategy | undefined
  /** The earliest time at which `conditions` must be evaluated again. */
  dueMs: number
}

/** One alternative (one side of an `or`) in the schedule of one class. */
interface ScheduleAlternative {
  readonly strategy: Strategy
  readonly readyMs: number
  readonly line: WaveTracker
  readonly queues: Map<string, EligibleQueue>
}

/**
 * Under the `gradual` strategy, a peer's wait can become shorter when other peers commit. The simulation rechecks such waits at most this
 * many times per roll-out.
 */
const recountsMax = 1000

/** Simulates a roll-out. It writes its results, such as start times, into the {@link SimulatedRollOutPeer} objects that it is given. */
export class RollOutSimulation {
  readonly #init: RollOutSimulationInit
  readonly #isLarge: boolean
  readonly #peers: readonly RemotePeerAttributes[]
  readonly #planned: ReadonlyMap<string, SimulatedRollOutPeer>
  readonly #limits: SimulatedGroupLimits
  readonly #alternatives: ScheduleAlternative[] = []
  readonly #samples: readonly PeerSample[]
  readonly #sampleByPeer = new Map<string, PeerSample>()
  /** For each scheduling function, the samples for which it has returned `go()`. */
  readonly #allowed = new Map<CodeRef, Set<PeerSample>>()
  /** The peers on trial, grouped by the duration of their trial. */
  readonly #trials = new Map<number, Queue>()
  #nowMs: number
  /**
   * The time from which the simulation measures a lack of progress. It is the last time at which a peer became ready or committed. If a
   * schedule waits for a later, fixed time, that time is used instead.
   */
  #progressMs: number
  #commitsCount = 0
  #isAborted = false

  constructor(
    init: RollOutSimulationInit,
    peers: readonly RemotePeerAttributes[],
    planned: ReadonlyMap<string, SimulatedRollOutPeer>,
    isLarge: boolean
  ) {
    this.#init = init
    this.#isLarge = isLarge
    this.#peers = peers
    this.#planned = planned
    this.#limits = new SimulatedGroupLimits(init, peers, planned)
    this.#nowMs = init.nowMs
    for (const ofClass of Map.groupBy(peers, each => each.class).values()) {
      const first = planned.get(ofClass.find(each => planned.has(each.peer))?.peer ?? '')
      if (first === undefined) continue
      const whole = first.upgrade.schedule.strategy
      const inLine = ofClass.map(each => toWavePeer(each, this.#initialStatus(each)))
      for (const strategy of whole.type === 'any' ? whole.of : [whole]) {
        const line = new WaveTracker(buildUpgradeWaveOrder(strategy), inLine)
        this.#alternatives.push({ strategy, readyMs: first.readyMs, line, queues: new Map() })
      }
    }
    this.#progressMs = Math.max(init.nowMs, ...this.#alternatives.map(each => each.readyMs))
    this.#samples = isLarge ? dividePeersIntoSamples(peers, this.hasSchedulingFunction) : createSampleForEachPeer(peers)
    for (const sample of this.#samples) {
      for (const peer of sample.peers) this.#sampleByPeer.set(peer, sample)
      if (this.#initialStatus(sample.first) === 'passed')
        sample.begunCount = sample.committedCount = sample.peers.length
    }
  }

  /** Whether a schedule has a scheduling function. */
  get hasSchedulingFunction(): boolean {
    return this.#alternatives.some(each => listSchedulingFunctions(each.strategy).length > 0)
  }

  /** Runs the simulation. Returns false if it has ended early, because scheduling functions have taken too long. */
  async run(): Promise<boolean> {
    while (this.#nowMs < Infinity && !this.#isAborted) {
      this.#endTrials()
      const begun: SimulatedRollOutPeer[] = []
      for (const alternative of this.#alternatives) {
        if (this.#nowMs < alternative.readyMs) continue
        this.#enqueueEligiblePeers(alternative)
        for (const [key, queue] of alternative.queues) {
          if (queue.dueMs <= this.#nowMs) await this.#drain(queue, begun)
          if (queue.nextIndex === queue.peers.length) alternative.queues.delete(key)
        }
      }
      // Update the counts only after the round, so that all decisions of one round see the same counts.
      for (const planned of begun) this.#sampleOf(planned).begunCount++
      this.#nowMs = this.#findNextEventMs()
    }
    this.#explainWaits()
    return !this.#isAborted
  }

  #initialStatus(facts: RemotePeerAttributes): WaveStatus {
    if (!isActiveInRollOut(facts)) return facts.reachable ? 'late' : 'gone'
    return this.#planned.has(facts.peer) ? 'waiting' : 'passed'
  }

  #sampleOf({ peer }: SimulatedRollOutPeer): PeerSample {
    return this.#sampleByPeer.get(peer) as PeerSample
  }

  #endTrials(): void {
    for (const trials of this.#trials.values()) {
      for (let next = headOf(trials); next && next.endMs <= this.#nowMs; next = trials.peers[++trials.nextIndex]) {
        this.#sampleOf(next).committedCount++
        this.#progressMs = Math.max(this.#progressMs, this.#nowMs)
        for (const { line } of this.#alternatives) line.recordCommit(next.peer)
        if (++this.#commitsCount % Math.ceil(this.#planned.size / recountsMax) === 0) this.#wakeQueues()
      }
    }
  }

  /** Makes the queues due whose wait may have ended with a commit. A large network only polls its scheduling functions. */
  #wakeQueues(): void {
    for (const { strategy, queues } of this.#alternatives) {
      const types = flattenStrategy(strategy).map(each => each.type)
      if (types.includes('function') ? !this.#isLarge : types.includes('gradual'))
        for (const queue of queues.values()) queue.dueMs = 0
    }
  }

  #enqueueEligiblePeers({ strategy, line, queues }: ScheduleAlternative): void {
    line.advance((peer, waveIndex, reason) => {
      const planned = this.#planned.get(peer) as SimulatedRollOutPeer
      if (planned.startMs < Infinity) return
      if (reason !== undefined) planned.wait = wait(reason)
      const key = `${waveIndex} ${this.#sampleOf(planned).kind} ${this.#limits.groupsKeyOf(peer)}`
      const queue: EligibleQueue = queues.get(key) ?? {
        conditions: withoutWaves(strategy, planned.facts),
        peers: [],
        nextIndex: 0,
        dueMs: 0,
        isLimited: false
      }
      queue.peers.push(planned)
      queues.set(key, queue)
    })
  }

  /** Starts the upgrades of the peers in a queue, until it reaches a peer that must wait. Adds the started peers to `begun`. */
  async #drain(queue: EligibleQueue, begun: SimulatedRollOutPeer[]): Promise<void> {
    const { conditions } = queue
    for (let next = headOf(queue); next !== undefined; next = queue.peers[++queue.nextIndex]) {
      if (next.startMs < Infinity) continue
      copyWait(queue, next)
      const bySchedule = conditions && (await this.#evaluateConditions(conditions, next))
      if (this.#isAborted) return
      const waits = bySchedule ?? this.#limits.findWait(next, this.#nowMs)
      if (waits !== undefined) {
        queue.wait = waits
        queue.isLimited = bySchedule === undefined
        queue.dueMs = this.#computeRecheckMs(waits, bySchedule ? flattenStrategy(conditions) : [], next)
        return
      }
      this.#limits.beginUpgrade(next, this.#nowMs)
      const trials = this.#trials.get(estimateTrialMs(next)) ?? { peers: [], nextIndex: 0 }
      this.#trials.set(estimateTrialMs(next), trials)
      trials.peers.push(next)
      begun.push(next)
    }
  }

  #evaluateConditions(conditions: Strategy, planned: SimulatedRollOutPeer): Promise<WaitDecision | undefined> {
    const { version } = this.#init
    const own = this.#sampleOf(planned)
    const countPeers = () =>
      this.#samples.flatMap(each => {
        const isReady = this.#nowMs >= (this.#planned.get(each.first.peer)?.readyMs ?? 0)
        return sampleToPeerCounts(each, version, isReady, each === own)
      })
    const readsCounts = flattenStrategy(conditions).some(({ type }) =>
      ['gradual', 'bigFlip', 'afterClass'].includes(type)
    )
    const view = {
      version,
      nowMs: this.#nowMs,
      isWholeClass: false,
      members: [],
      counts: readsCounts ? countPeers() : []
    }
    return evaluatePeerSchedule(conditions, planned, view, async (code, inputs) => {
      if (this.#allowed.get(code)?.has(own) === true) return go()
      this.#isAborted = this.#init.signal?.aborted === true
      if (!this.#isLarge) return this.#init.decide(code, { ...inputs, ...this.#listOtherPeers(planned) })
      const decision = await this.#init.decide(code, { ...inputs, counts: countPeers() })
      if (decision.decision === 'upgrade')
        this.#allowed.set(code, (this.#allowed.get(code) ?? new Set<PeerSample>()).add(own))
      return decision
    })
  }

  /** Lists the other peers as a real peer does for its schedule. */
  #listOtherPeers({
    facts: self,
    upgrade
  }: SimulatedRollOutPeer): Pick<ScheduleInputs, 'isWholeClass' | 'members' | 'counts'> {
    const isWholeClass = hasWaves(upgrade.schedule.strategy)
    const isListed = (each: RemotePeerAttributes): boolean =>
      each.class === self.class && (isWholeClass || each.groups.some(group => self.groups.includes(group)))
    const others = this.#peers.filter(each => each !== self).map(each => this.#withSimulatedPhase(each))
    return {
      isWholeClass,
      members: others.filter(isListed),
      counts: others
        .filter(each => !isListed(each))
        .map(({ peer, ...each }) => ({ ...each, place: roundRollOutPosition(each.place), count: 1, named: [peer] }))
    }
  }

  #withSimulatedPhase(facts: RemotePeerAttributes): RemotePeerAttributes {
    if (!isActiveInRollOut(facts)) return facts
    const { readyMs = 0, startMs = 0, endMs = 0 } = this.#planned.get(facts.peer) ?? {}
    // A peer that has begun in this round still counts as waiting, so that all decisions of one round see the same phases.
    if (this.#nowMs <= startMs) return { ...facts, phase: this.#nowMs < readyMs ? 'introducing' : 'waiting' }
    return { ...facts, running: this.#init.version, phase: this.#nowMs < endMs ? 'trial' : 'committed' }
  }

  /**
   * Returns the time at which to evaluate these parts of a schedule again. If the result is the current time, they are evaluated in the
   * next round of the simulation.
   */
  #computeRecheckMs(
    { untilMs = 0 }: WaitDecision,
    parts: readonly SimpleStrategy[],
    planned: SimulatedRollOutPeer
  ): number {
    const nowMs = this.#nowMs
    if (untilMs > nowMs) return untilMs
    // If parts are combined with `and`, and the wait of one part has no end time, the combined wait has none either. So compute the
    // earliest possible time from the individual parts.
    const namedMs = Math.max(...parts.map(part => earliestMs(part, planned)))
    this.#progressMs = Math.max(this.#progressMs, namedMs)
    if (namedMs > nowMs) return namedMs
    const idleMs = nowMs - this.#progressMs
    const times = parts.map(part => {
      if (part.type === 'window')
        return isInMaintenanceWindow([part], nowMs) ? 0 : (nextWindowOpeningMs([part], nowMs) ?? 0)
      if (part.type !== 'function') return 0
      // A scheduling function's decision can depend on the time, even if the function does not say when its wait ends. So poll it with a
      // backoff: the interval begins at the duration of one trial, and grows to an hour.
      const trialsCount = Math.floor(Math.max(idleMs, (nowMs - planned.readyMs) / 8) / estimateTrialMs(planned))
      return nowMs + Math.min(Math.max(1, trialsCount) * estimateTrialMs(planned), hourMs)
    })
    return Math.max(nowMs, ...times)
  }

  /** Returns the next moment at which a decision can change, or Infinity. */
  #findNextEventMs(): number {
    const times = [...this.#trials.values()].map(trials => headOf(trials)?.endMs ?? Infinity)
    const isIdle = this.#nowMs - this.#progressMs > simulatedIdleMsMax
    for (const { readyMs, queues } of this.#alternatives) {
      times.push(readyMs)
      for (const queue of queues.values()) if (!isIdle || queue.wait?.untilMs !== undefined) times.push(queue.dueMs)
    }
    return times.reduce((nextMs, ms) => (ms > this.#nowMs ? Math.min(nextMs, ms) : nextMs), Infinity)
  }

  /**
   * Records why each peer that has not begun its upgrade is waiting. A peer in a queue takes the reason why that queue is blocked. A peer
   * whose wave has not begun takes the reason why the peers of earlier waves are waiting.
   */
  #explainWaits(): void {
    for (const { line, queues } of this.#alternatives) {
      const cause = [...queues.values()].find(each => !each.isLimited)?.wait
      for (const { peer, reason } of line.listWaiting()) {
        const planned = this.#planned.get(peer)
        if (planned?.startMs === Infinity) planned.wait = cause ?? wait(reason)
      }
      for (const queue of queues.values())
        for (const each of queue.peers) if (each.startMs === Infinity) copyWait(queue, each)
    }
  }
}

function earliestMs(part: SimpleStrategy, { readyMs, facts }: SimulatedRollOutPeer): number {
  if (part.type === 'gradual') return readyMs + Math.floor(facts.place * part.overMs)
  return 'time' in part ? Date.parse(part.time) : 0
}

function headOf({ peers, nextIndex }: Queue): SimulatedRollOutPeer | undefined {
  return peers[nextIndex]
}

function copyWait(queue: EligibleQueue, planned: SimulatedRollOutPeer): void {
  if (queue.wait === undefined) return
  planned.wait = queue.wait
  planned.isLimited = queue.isLimited
}

function withoutWaves(strategy: Strategy, peer: RemotePeerAttributes): Strategy | undefined {
  if (strategy.type === 'firstThen')
    return withoutWaves(isInStage(strategy.peers, peer) ? strategy.first : strategy.others, peer)
  const conditions = flattenStrategy(strategy).filter(
    ({ type }) => !['eager', 'waves', 'canary', 'rolling'].includes(type)
  )
  // Add the strategy `eager` (no waves), because Instar would apply the default waves to a strategy that has only conditions.
  return conditions.length === 0 ? undefined : { type: 'all', of: [...conditions, { type: 'eager' }] }
}
