import { toLocalTime } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import {
  afterClass,
  all,
  any,
  at,
  bigFlip,
  canary,
  eager,
  firstThen,
  gradual,
  manual,
  rolling,
  whenIdle,
  window
} from '../src/index.js'
import { simulateRollOut, type SimulatedMember } from './roll-out.js'

const minutes = (count: number): number => count * 60_000
const hours = (count: number): number => count * minutes(60)
const day = hours(24)

const seed = Number(process.env['INSTAR_SEED'] ?? 1)
const common = { seed, stepMs: minutes(20), trialMs: minutes(20), endMs: 3 * day }

/** Each decision about a wave sorts all peers, so these roll-outs are smaller. */
const inWaves = { ...common, peersCount: 300 }

const began = (peers: readonly SimulatedMember[]): SimulatedMember[] =>
  peers.filter(each => each.beganMs !== undefined).sort((a, b) => (a.beganMs ?? 0) - (b.beganMs ?? 0))
const isAway = ({ phase }: SimulatedMember): boolean => phase === 'trial'

describe(`a roll-out to up to 2,000 peers that join and leave, two of them dishonest (seed ${seed})`, () => {
  it('eager upgrades all peers at once', () => {
    const { isDone, endedMs } = simulateRollOut({ ...common, schedule: eager() })
    expect(isDone).toBe(true)
    expect(endedMs).toBeLessThan(hours(4))
  })

  it('`at` lets no peer begin before the given time', () => {
    const time = new Date(hours(5)).toISOString()
    const { isDone, peers } = simulateRollOut({ ...common, schedule: at({ time }) })
    expect(isDone).toBe(true)
    expect(began(peers)[0]?.beganMs).toBe(hours(5))
  })

  it('window lets peers begin only while it is open', () => {
    const open = { days: ['wed', 'thu'], from: '23:00', to: '03:00', zone: 'Europe/Berlin' } as const
    const { isDone, peers } = simulateRollOut({ ...common, schedule: window(open) })
    expect(isDone).toBe(true)
    for (const { beganMs = 0 } of began(peers)) {
      const { minute } = toLocalTime('Europe/Berlin', beganMs)
      expect(minute >= 23 * 60 || minute < 3 * 60).toBe(true)
    }
  })

  it('gradual spreads the upgrades evenly', () => {
    const { isDone, endedMs, progress } = simulateRollOut({
      ...common,
      stepMs: minutes(30),
      schedule: gradual({ overMs: hours(12) })
    })
    expect(isDone).toBe(true)
    expect(endedMs).toBeLessThan(hours(16))
    for (const [step, share] of progress.slice(0, 24).entries())
      expect(Math.abs(share - Math.max(0, step - 2) / 24)).toBeLessThan(0.1)
  })

  it('canary begins each stage only when the trials of the earlier ones have succeeded', () => {
    const schedule = canary({ stages: [{ percent: 1 }, { percent: 10 }, { percent: 50 }] })
    const { isDone, endedMs, peers } = simulateRollOut({ ...inWaves, trialMs: hours(1), schedule })
    expect(isDone).toBe(true)
    expect(endedMs).toBeLessThan(hours(12))
    const stages = [0.01, 0.1, 0.5, 1].map((share, i, all) =>
      began(peers).filter(({ place, joinedMs }) => place < share && place >= (all[i - 1] ?? 0) && joinedMs === 0)
    )
    for (const [i, stage] of stages.entries()) {
      const before = stages.slice(0, i).flat()
      const firstMs = stage[0]?.beganMs ?? 0
      const done = before.filter(each => (each.committedMs ?? Infinity) <= firstMs)
      expect(done.length).toBeGreaterThanOrEqual(0.75 * before.length)
    }
  })

  it('canary pauses when its second stage fails', () => {
    const schedule = canary({ stages: [{ percent: 1 }, { percent: 10 }] })
    const fails = ({ place }: SimulatedMember): boolean => place >= 0.01
    const { isDone, peers } = simulateRollOut({ ...inWaves, endMs: hours(5), schedule, fails })
    expect(isDone).toBe(false)
    expect(began(peers).filter(({ place }) => place >= 0.1)).toEqual([])
  })

  it('firstThen lets the other peers begin when the first ones are done', () => {
    const schedule = firstThen({ labels: { region: 'eu' } }, gradual({ overMs: hours(2) }), eager())
    const { isDone, peers } = simulateRollOut({ ...inWaves, schedule })
    expect(isDone).toBe(true)
    const inEurope = began(peers).filter(({ labels, joinedMs }) => labels['region'] === 'eu' && joinedMs === 0)
    const firstMs = began(peers).find(({ labels }) => labels['region'] === 'us')?.beganMs ?? 0
    const done = inEurope.filter(each => (each.committedMs ?? Infinity) <= firstMs)
    expect(done.length).toBeGreaterThanOrEqual(0.75 * inEurope.length)
  })

  it('rolling never has more peers unavailable than allowed', () => {
    const schedule = rolling({ maxUnavailable: 30 })
    const look = (_: number, peers: readonly SimulatedMember[]): void =>
      expect(peers.filter(isAway).length).toBeLessThanOrEqual(30)
    const { isDone } = simulateRollOut({ ...inWaves, schedule, isWholeClass: true, look })
    expect(isDone).toBe(true)
  })

  const europe = { labels: { region: 'eu' } }
  const fifty = rolling({ maxUnavailable: 50 })
  it.each([
    ['firstThen', firstThen(europe, fifty, fifty)],
    ['all', all(canary({ stages: [europe] }), fifty)]
  ])('rolling within %s keeps its limit, and does not wait for peers of a later stage', (_, schedule) => {
    const look = (_: number, peers: readonly SimulatedMember[]): void =>
      expect(peers.filter(isAway).length).toBeLessThanOrEqual(50)
    const { isDone, peers } = simulateRollOut({
      ...inWaves,
      endMs: hours(8),
      schedule,
      isWholeClass: true,
      look
    })
    expect(isDone).toBe(true)
    for (const { labels } of began(peers).slice(0, 50)) expect(labels).toEqual(europe.labels)
  })

  it('manual lets each peer begin only after its approval', () => {
    const isApproved = ({ place }: SimulatedMember, nowMs: number): boolean => nowMs >= place * hours(3)
    const { isDone, peers } = simulateRollOut({ ...common, schedule: manual(), isApproved })
    expect(isDone).toBe(true)
    expect(began(peers).filter(each => !isApproved(each, each.beganMs ?? 0))).toEqual([])
  })

  it('`any` lets a peer begin as soon as one part allows it', () => {
    const isApproved = ({ labels }: SimulatedMember): boolean => labels['region'] === 'eu'
    const schedule = any(manual(), at({ time: new Date(hours(2)).toISOString() }))
    const { isDone, peers } = simulateRollOut({ ...common, schedule, isApproved })
    expect(isDone).toBe(true)
    for (const peer of began(peers).filter(each => each.joinedMs === 0))
      expect(peer.beganMs).toBe(isApproved(peer) ? common.stepMs : hours(2))
  })

  it('bigFlip upgrades all peers in the same moment', () => {
    const time = new Date(hours(3)).toISOString()
    const { isDone, peers } = simulateRollOut({ ...common, schedule: bigFlip({ time }) })
    expect(isDone).toBe(true)
    const there = began(peers).filter(each => each.joinedMs < hours(2))
    expect(new Set(there.map(each => each.beganMs))).toEqual(new Set([hours(3)]))
  })

  it('afterClass upgrades the peers of one class first', () => {
    const classOf = (index: number): string => (index % 10 === 0 ? 'Server' : 'Client')
    const { isDone, peers } = simulateRollOut({ ...common, schedule: afterClass({ class: 'Server' }), classOf })
    expect(isDone).toBe(true)
    const firstMs = began(peers).find(each => each.class === 'Client')?.beganMs ?? 0
    const servers = began(peers).filter(each => each.class === 'Server' && each.joinedMs === 0)
    expect(servers.filter(each => (each.committedMs ?? Infinity) <= firstMs).length).toBeGreaterThan(
      0.85 * servers.length
    )
  })

  it('whenIdle lets peers begin only in their quiet hours', () => {
    const callsPerSecond = ({ place }: SimulatedMember, nowMs: number): number =>
      (nowMs / hours(1) + place * 24) % 24 < 4 ? 3 : 300
    const schedule = whenIdle({ callsPerSecond: 10 })
    const { isDone, peers } = simulateRollOut({
      ...common,
      stepMs: hours(1),
      patienceMs: day,
      schedule,
      callsPerSecond
    })
    expect(isDone).toBe(true)
    for (const peer of began(peers)) expect(callsPerSecond(peer, peer.beganMs ?? 0)).toBe(3)
  })
})
