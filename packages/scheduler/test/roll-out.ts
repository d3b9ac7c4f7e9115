import {
  rollOutPositionBuckets,
  sha256Hex,
  toLocalTime,
  type Labels,
  type PeerCountRow,
  type Phase,
  type RemotePeerAttributes
} from '@instar/formats'
import { factsOf, type ScheduleFunction } from '../src/index.js'
import { version } from './facts.js'

// Simulates the roll-out of a version over many peers. The simulation covers only schedules: all peers know the same announcements, and
// every upgrade takes the same time. Peers join and disappear all the time, and two of them announce a false phase.

/** One peer of the simulation. */
export interface SimulatedMember {
  readonly peer: string
  readonly class: string
  readonly groups: readonly string[]
  readonly labels: Labels
  readonly place: number
  phase: Phase
  readonly joinedMs: number
  readyMs: number
  lostMs: number | undefined
  /** When this peer's upgrade began and ended. */
  beganMs: number | undefined
  committedMs: number | undefined
  /** The false phase that this peer announces, if it lies. */
  readonly lie: Phase | undefined
}

export interface RollOutInit {
  readonly schedule: ScheduleFunction
  readonly seed: number
  readonly peersCount?: number
  /** The interval between simulation steps. */
  readonly stepMs: number
  /** The length of an upgrade with its trial. */
  readonly trialMs: number
  /** The time at which the simulation stops, even if the roll-out is unfinished. */
  readonly endMs: number
  /** Whether the schedule's inputs list every peer of the class individually. */
  readonly isWholeClass?: boolean
  readonly classOf?: (index: number) => string
  readonly callsPerSecond?: (peer: SimulatedMember, nowMs: number) => number
  /** Whether the operator of a peer has approved the version. Default: never. */
  readonly isApproved?: (peer: SimulatedMember, nowMs: number) => boolean
  /**
   * Peers that joined within this period are ignored when deciding whether the roll-out is done. Default: two hours plus four trial
   * periods.
   */
  readonly patienceMs?: number
  /** Whether the upgrade fails at a peer. */
  readonly fails?: (peer: SimulatedMember) => boolean
  /** The share of peers that join per hour. The same share is lost per hour. */
  readonly churn?: number
  /** Whether two peers announce a false phase. Default: true. */
  readonly hasLiars?: boolean
  /** Called after each simulation step, to check invariants. */
  readonly look?: (nowMs: number, peers: readonly SimulatedMember[]) => void
}

export interface RollOutResult {
  /** Whether all peers have committed, except those that joined recently. */
  readonly isDone: boolean
  readonly endedMs: number
  readonly peers: readonly SimulatedMember[]
  /** The share of the peers that had committed, after each step. */
  readonly progress: readonly number[]
}

const hourMs = 3_600_000
/** A peer is considered unreachable after this much silence. */
const silentMs = 25 * 60_000

export function simulateRollOut(init: RollOutInit): RollOutResult {
  const { stepMs, trialMs, endMs, peersCount = 2000, churn = 0.01, look = () => undefined } = init
  const { patienceMs = 2 * hourMs + 4 * trialMs } = init
  const random = createRandom(init.seed)
  const peers: SimulatedMember[] = []
  const join = (nowMs: number): void => {
    peers.push(createMember(init, peers.length, nowMs))
  }
  for (let i = 0; i < peersCount; i++) join(0)
  const progress: number[] = []
  const movingPerStep = (churn * peersCount * stepMs) / hourMs
  let nowMs = 0
  for (; nowMs <= endMs; nowMs += stepMs) {
    for (let i = 0; i < movingPerStep; i++) {
      join(nowMs)
      const lost = peers[Math.floor(random() * peers.length)]
      if (lost !== undefined) lost.lostMs ??= nowMs
    }
    const alive = peers.filter(each => each.lostMs === undefined)
    for (const each of alive) advancePhase(each, nowMs, trialMs, init.fails?.(each) === true)
    evaluateAllSchedules(init, peers, alive, nowMs)
    look(nowMs, peers)
    const done = alive.filter(each => each.phase === 'committed').length
    progress.push(done / alive.length)
    const settled = alive.filter(each => each.lie === undefined && each.joinedMs < nowMs - patienceMs)
    if (settled.length > 0 && settled.every(each => each.phase === 'committed'))
      return { isDone: true, endedMs: nowMs, peers, progress }
  }
  return { isDone: false, endedMs: nowMs, peers, progress }
}

function createMember(init: RollOutInit, index: number, nowMs: number): SimulatedMember {
  const peer = sha256Hex(`${init.seed} ${index}`).slice(0, 16)
  const { hasLiars = true } = init
  return {
    peer,
    class: init.classOf?.(index) ?? 'Set',
    groups: [],
    labels: { region: index % 4 === 0 ? 'eu' : 'us' },
    place: parseInt(sha256Hex(peer, 'place').slice(0, 8), 16) / 0x1_0000_0000,
    phase: 'rehearsing',
    joinedMs: nowMs,
    readyMs: 0,
    lostMs: undefined,
    beganMs: undefined,
    committedMs: undefined,
    lie: !hasLiars ? undefined : index === 7 ? 'committed' : index === 8 ? 'introduceFailed' : undefined
  }
}

function advancePhase(peer: SimulatedMember, nowMs: number, trialMs: number, fails: boolean): void {
  if (peer.phase === 'rehearsing' && nowMs > peer.joinedMs) {
    peer.phase = 'introduced'
    peer.readyMs = nowMs
  } else if (peer.phase === 'trial' && nowMs >= (peer.beganMs ?? 0) + trialMs) {
    peer.phase = fails ? 'rolledBack' : 'committed'
    if (!fails) peer.committedMs = nowMs
  }
}

function evaluateAllSchedules(
  init: RollOutInit,
  peers: readonly SimulatedMember[],
  alive: readonly SimulatedMember[],
  nowMs: number
): void {
  const facts = peers.map(each => toPeerAttributes(each, nowMs)).sort((a, b) => (a.peer < b.peer ? -1 : 1))
  const firstOf = new Map<string, RemotePeerAttributes>()
  for (const each of facts)
    if (each.reachable && each.place < (firstOf.get(each.class)?.place ?? 1)) firstOf.set(each.class, each)
  const placed = facts.map(each => (firstOf.get(each.class) === each ? { ...each, place: 0 } : each))
  const rows = groupIdenticalPeers(placed)
  const going = alive.filter(each => {
    if (each.phase !== 'introduced' || each.lie !== undefined) return false
    const { isWholeClass = false } = init
    const members = isWholeClass ? placed : []
    const place = firstOf.get(each.class)?.peer === each.peer ? 0 : each.place
    const { peer, class: name, groups, labels, readyMs } = each
    const load = init.callsPerSecond?.(each, nowMs) ?? 0
    return (
      init.schedule(
        factsOf(
          {
            version,
            nowMs,
            approved: init.isApproved?.(each, nowMs) ?? false,
            stableMs: init.trialMs,
            self: {
              peer,
              class: name,
              groups,
              labels,
              readyMs,
              place,
              running: 1,
              phase: 'introduced',
              callsPerSecond: load
            },
            members: members.filter(other => other.peer !== peer),
            isWholeClass,
            counts: isWholeClass ? [] : subtractOnePeer(rows, keyOf({ ...toPeerAttributes(each, nowMs), place }))
          },
          toLocalTime
        )
      ).decision === 'upgrade'
    )
  })
  // All peers decide simultaneously, based on the same announcements.
  for (const each of going) {
    each.phase = 'trial'
    each.beganMs = nowMs
  }
}

function toPeerAttributes(member: SimulatedMember, nowMs: number): RemotePeerAttributes {
  const phase = member.lie ?? member.phase
  return {
    peer: member.peer,
    class: member.class,
    groups: member.groups,
    labels: member.labels,
    place: member.place,
    phase,
    running: phase === 'committed' || phase === 'trial' ? version : 1,
    load: 0,
    reachable: member.lostMs === undefined || nowMs - member.lostMs <= silentMs,
    overstays: false
  }
}

function groupIdenticalPeers(facts: readonly RemotePeerAttributes[]): ReadonlyMap<string, PeerCountRow> {
  const rows = new Map<string, PeerCountRow>()
  for (const each of facts) {
    const key = keyOf(each)
    const row = rows.get(key)
    const { peer, load: _load, overstays: _overstays, ...rest } = each
    if (row === undefined) rows.set(key, { ...rest, place: roundRollOutPosition(each.place), count: 1, named: [peer] })
    else rows.set(key, { ...row, count: row.count + 1 })
  }
  return rows
}

function keyOf({ class: name, labels, place, phase, reachable }: RemotePeerAttributes): string {
  return [name, labels['region'], roundRollOutPosition(place), phase, reachable].join(' ')
}

function subtractOnePeer(rows: ReadonlyMap<string, PeerCountRow>, key: string): readonly PeerCountRow[] {
  return [...rows].flatMap(([each, row]) =>
    each !== key ? [row] : row.count === 1 ? [] : [{ ...row, count: row.count - 1 }]
  )
}

function roundRollOutPosition(place: number): number {
  return place === 0 ? 0 : (rollOutPositionBuckets.find(step => place < step) ?? 1)
}

/** Random numbers from 0 to 1 that depend only on the seed (mulberry32). */
function createRandom(seed: number): () => number {
  let state = seed
  return () => {
    state = (state + 0x6d2b79f5) | 0
    let mixed = Math.imul(state ^ (state >>> 15), 1 | state)
    mixed = (mixed + Math.imul(mixed ^ (mixed >>> 7), 61 | mixed)) ^ mixed
    return ((mixed ^ (mixed >>> 14)) >>> 0) / 0x1_0000_0000
  }
}
