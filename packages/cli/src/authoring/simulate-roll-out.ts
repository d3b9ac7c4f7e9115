// The plan of a release runs the real schedule for each peer, on a simulated clock. In each round, all waiting peers see the same state of
// the others. The peers that may upgrade form a wave. Then the clock jumps to the next moment at which a decision can change.
//
// The simulation assumes that peers are idle, trials succeed, operators approve at once, and silent and blocked peers stay so. It does
// not apply the deadline, so that it can say what the deadline would cut short.

import {
  caughtUpMsOf,
  durationWords,
  functionsOf,
  introductionMs,
  leftOutWords,
  namePeers,
  nextOpeningMs,
  partsOf,
  plural,
  hasWaves,
  stepOf,
  waveOverheadMs,
  type ClassUpgrade,
  type CodeRef,
  type Group,
  type PeerFacts,
  type ScheduleDecision,
  type ScheduleInputs,
  wholeWords
} from '@instar/core'
import { evaluateSchedule } from '@instar/node/schedule'
import { wait } from '@instar/scheduler'
import type { Output } from '../io.js'
import type { Lines } from '../output/lines.js'

type Upgrade = Pick<ClassUpgrade, 'schedule' | 'stableMs' | 'future' | 'probationMs' | 'program'>

/** A release, and the network as it is announced now. */
export interface RollOutInit {
  readonly version: number
  readonly nowMs: number
  /** When the release was built. Its deadline is a duration from that time. */
  readonly createdMs: number
  /** All members. A member has no `upgrade` if the release does not change its class. */
  readonly peers: ReadonlyArray<{ readonly facts: PeerFacts; readonly upgrade: Upgrade | undefined }>
  readonly groups: readonly Group[]
  /** Runs an author's scheduling function. */
  readonly decide: (code: CodeRef, inputs: ScheduleInputs) => Promise<ScheduleDecision>
}

/** The expected roll-out. Its times count from the publication, without downloads and transforms. */
export interface RollOutPlan {
  /** `waits` has the distinct reasons for which the peers of a wave have waited last. */
  readonly waves: ReadonlyArray<{
    readonly afterMs: number
    readonly peers: readonly string[]
    readonly waits: readonly string[]
  }>
  /** Absent if a reachable peer is in no wave. */
  readonly durationMs?: number
  /** The peers whose operators must approve. */
  readonly approvals: readonly string[]
  readonly warnings: readonly string[]
}

type Wait = Extract<ScheduleDecision, { decision: 'wait' }>

/** A reachable peer that has to upgrade. Its times are on the simulated wall clock, and Infinity until its wave begins. */
interface PlannedPeer {
  readonly peer: string
  readonly upgrade: Upgrade
  readonly readyMs: number
  startMs: number
  endMs: number
  approved: boolean
  /** Why the peer has waited last. */
  wait?: Wait
  isLimited: boolean
}

const [minuteMs, hourMs] = [60_000, 3_600_000]
/** A wait that names no end counts as endless after this time, in which every weekly window has opened. */
const idleMsMax = 8 * 24 * hourMs
/** Ends a simulation after a few seconds. A decision costs one unit for each peer, and `sandboxWork` more for each function. */
const workMax = 5_000_000
const sandboxWork = 2000
const waveRowsMax = 12

/** Predicts the waves of a release. A scheduling function that fails makes its peer wait, as it does in a real roll-out. */
export function simulateRollOut(init: RollOutInit): Promise<RollOutPlan> {
  return new Simulation(init).run()
}

/** Returns the waves as a table, followed by the duration and the warnings. */
export function rollOutText({ waves, durationMs, approvals, warnings }: RollOutPlan, output: Output): Lines {
  const rows = waves
    .slice(0, waveRowsMax)
    .map(({ afterMs, peers, waits }, index) => [
      String(index + 1),
      afterMs === 0 ? 'at once' : `after ${durationWords(afterMs)}`,
      namePeers(peers),
      waits.slice(0, 2).join('; ')
    ])
  return [
    rows.length === 0 ? [] : ['', output.table(['WAVE', 'STARTS', 'PEERS', 'WAITS'], rows)],
    waves.length > rows.length ? `and ${waves.length - rows.length} more: list all with --json` : [],
    durationMs === undefined || rows.length === 0
      ? []
      : `The roll-out takes about ${durationWords(durationMs)}, plus downloads and transforms.`,
    approvals.length === 0 ? [] : `The roll-out waits for an approval at ${namePeers(approvals)}.`,
    warnings.map(each => output.style('yellow', `Warning: ${each}`))
  ]
}

class Simulation {
  readonly #init: RollOutInit
  /** In the order of the peer ids, like the lists that a schedule gets. */
  readonly #peers: readonly PeerFacts[]
  readonly #planned = new Map<string, PlannedPeer>()
  #nowMs: number
  #work = 0

  constructor(init: RollOutInit) {
    this.#init = init
    this.#nowMs = init.nowMs
    const peers = init.peers.toSorted((a, b) => (a.facts.peer < b.facts.peer ? -1 : 1))
    const lastToFirst = peers.filter(each => takesPart(each.facts)).sort((a, b) => b.facts.place - a.facts.place)
    const firsts = new Map(lastToFirst.map(({ facts }) => [facts.class, facts]))
    this.#peers = peers.map(({ facts }) => (firsts.get(facts.class) === facts ? { ...facts, place: 0 } : facts))
    const present = this.#peers.filter(takesPart).map(each => ({ ...each, status: 'waiting' as const }))
    const loadingMs = new Map<string, number>()
    for (const { facts, upgrade } of peers) {
      if (upgrade === undefined || !takesPart(facts)) continue
      const loadedMs =
        loadingMs.get(facts.class) ??
        introductionMs(
          upgrade,
          present.filter(each => each.class === facts.class)
        )
      loadingMs.set(facts.class, loadedMs)
      const readyMs = init.nowMs + loadedMs
      const times = { readyMs, startMs: Infinity, endMs: Infinity }
      this.#planned.set(facts.peer, { peer: facts.peer, upgrade, ...times, approved: false, isLimited: false })
    }
  }

  async run(): Promise<RollOutPlan> {
    while (this.#nowMs < Infinity && this.#work < workMax && this.#waiting().length > 0) {
      await this.#round()
      this.#nowMs = this.#nextMs()
    }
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
      ...(begun.length === this.#planned.size && { durationMs: Math.max(0, ...begun.map(each => each.endMs - nowMs)) }),
      approvals: begun.filter(each => each.approved).map(each => each.peer),
      warnings: [...this.#lateWords(begun), ...this.#stuckWords()]
    }
  }

  #waiting(): PlannedPeer[] {
    return [...this.#planned.values()].filter(each => each.startMs === Infinity)
  }

  async #round(): Promise<void> {
    const peers = this.#peers.map(each => this.#announced(each))
    for (const self of peers) {
      const planned = this.#planned.get(self.peer)
      if (planned === undefined || self.phase !== 'waiting' || this.#work >= workMax) continue
      const bySchedule = await this.#scheduleWait(planned, self, peers)
      const waits = bySchedule ?? this.#limitWait(planned)
      if (waits === undefined) {
        const { upgrade } = planned
        planned.startMs = this.#nowMs
        planned.endMs = this.#nowMs + waveOverheadMs + Math.max(upgrade.stableMs, caughtUpMsOf(upgrade))
      } else {
        planned.wait = waits
        planned.isLimited = bySchedule === undefined
      }
    }
  }

  #announced(facts: PeerFacts): PeerFacts {
    if (!takesPart(facts)) return facts
    const { readyMs = 0, startMs = 0, endMs = 0 } = this.#planned.get(facts.peer) ?? {}
    if (this.#nowMs < startMs) return { ...facts, phase: this.#nowMs < readyMs ? 'introducing' : 'waiting' }
    return { ...facts, running: this.#init.version, phase: this.#nowMs < endMs ? 'trial' : 'committed' }
  }

  async #scheduleWait(planned: PlannedPeer, self: PeerFacts, peers: readonly PeerFacts[]): Promise<Wait | undefined> {
    const { strategy } = planned.upgrade.schedule
    this.#work += peers.length + sandboxWork * functionsOf(strategy).length
    const outcome = await evaluateSchedule(strategy, this.#inputs(planned, self, peers), this.#init.decide)
    if (!outcome.ok) return wait(`the schedule fails: ${wholeWords(outcome.cause)}`)
    const { decision } = outcome
    if (decision.decision === 'upgrade') return undefined
    // With `or`, the peer has a way that needs no approval.
    if (decision.kind !== 'approval' || planned.approved || strategy.type === 'any') return decision
    planned.approved = true
    planned.wait = decision
    return this.#scheduleWait(planned, self, peers)
  }

  #inputs({ upgrade, approved, readyMs }: PlannedPeer, self: PeerFacts, peers: readonly PeerFacts[]): ScheduleInputs {
    const isWholeClass = hasWaves(upgrade.schedule.strategy)
    const isListed = (each: PeerFacts): boolean =>
      each.class === self.class && (isWholeClass || each.groups.some(group => self.groups.includes(group)))
    const others = peers.filter(each => each !== self)
    return {
      version: this.#init.version,
      nowMs: this.#nowMs,
      approved,
      stableMs: upgrade.stableMs,
      self: { ...self, callsPerSecond: 0, stateBytes: 0, readyMs, freeSinceMs: readyMs },
      isWholeClass,
      members: others.filter(isListed),
      counts: others
        .filter(each => !isListed(each))
        .map(({ peer, ...each }) => ({ ...each, place: stepOf(each.place), count: 1, named: [peer] }))
    }
  }

  #limitWait(planned: PlannedPeer): Wait | undefined {
    const { beforeLast } = planned.upgrade.schedule
    for (const group of this.#init.groups.filter(each => each.members.includes(planned.peer))) {
      const { members, limit } = group
      if (limit === 0) return wait(leftOutWords(group))
      const others = members.filter(peer => peer !== planned.peer)
      const down = others.filter(peer => this.#isDown(peer))
      if (down.length >= limit)
        return wait(`its group may have ${plural(limit, 'member')} down; down now: ${namePeers(down)}`)
      const upMs = Math.max(planned.readyMs, ...others.map(peer => this.#planned.get(peer)?.endMs ?? 0))
      if (beforeLast === undefined || upMs === Infinity) continue
      const untilMs = upMs + (beforeLast === 'approval' ? 0 : beforeLast)
      planned.approved ||= beforeLast === 'approval'
      if (this.#nowMs < untilMs) return wait('it is the last member of its group', { untilMs })
    }
    return undefined
  }

  #isDown(peer: string): boolean {
    const planned = this.#planned.get(peer)
    if (planned === undefined) return !this.#peers.some(each => each.peer === peer && each.reachable)
    return planned.startMs <= this.#nowMs && this.#nowMs < planned.endMs
  }

  /** Returns the next moment at which a decision can change, or Infinity. */
  #nextMs(): number {
    const nowMs = this.#nowMs
    const known = [...this.#planned.values()]
      .flatMap(each => [each.readyMs, each.startMs < Infinity ? each.endMs : (each.wait?.untilMs ?? 0)])
      .sort((a, b) => a - b)
    const knownMs = known.find(ms => ms > nowMs) ?? Infinity
    const idleMs = nowMs - Math.max(this.#init.nowMs, known.findLast(ms => ms <= nowMs) ?? 0)
    if (idleMs > idleMsMax) return knownMs
    const parts = [...new Set(this.#waiting().flatMap(each => partsOf(each.upgrade.schedule.strategy)))]
    const windows = parts.filter(each => each.type === 'window')
    const opensMs = (windows.length === 0 ? undefined : nextOpeningMs(windows, nowMs)) ?? Infinity
    // A function can depend on the time without saying so. Ask it again at least every hour.
    const stepMsMax = parts.some(each => each.type === 'function') ? hourMs : Infinity
    const againMs = nowMs + Math.min(Math.max(minuteMs, idleMs), stepMsMax)
    return Math.min(knownMs, againMs, opensMs > nowMs ? opensMs : Infinity)
  }

  #allowedMs({ upgrade }: PlannedPeer): number {
    return Date.parse(upgrade.schedule.deadline) - this.#init.createdMs
  }

  #lateWords(begun: readonly PlannedPeer[]): string[] {
    // No deadline passes the limit of a group.
    const late = begun.filter(each => !each.isLimited && each.startMs > each.readyMs + this.#allowedMs(each))
    const last = late.at(-1)
    if (last === undefined) return []
    return [
      `The deadline cuts the schedule short: after ${durationWords(this.#allowedMs(last))}, ${namesOf(late)} would upgrade out of turn. Give a --deadline of more than ${durationWords(last.startMs - last.readyMs)}.`
    ]
  }

  #stuckWords(): string[] {
    return [...Map.groupBy(this.#waiting(), each => each.isLimited).values()].flatMap(peers => {
      const [first] = peers
      if (first === undefined) return []
      const reason = first.wait === undefined ? '' : ` (${first.wait.reason})`
      if (this.#work >= workMax)
        return `This roll-out is too large to simulate to its end. It has not reached ${namesOf(peers)}${reason}.`
      if (first.isLimited) return `${namesOf(peers)} cannot upgrade until the limit of a group allows it${reason}.`
      return `The schedule never lets ${namesOf(peers)} upgrade${reason}. Only the deadline ends that wait, after ${durationWords(this.#allowedMs(first))}.`
    })
  }
}

function takesPart({ reachable, isBlocked }: PeerFacts): boolean {
  return reachable && isBlocked !== true
}

function namesOf(peers: readonly PlannedPeer[]): string {
  return namePeers(peers.map(each => each.peer))
}
