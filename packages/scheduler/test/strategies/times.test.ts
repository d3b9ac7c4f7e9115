import { describe, expect, it } from 'vitest'
import { at, bigFlip, eager, gradual, manual, whenIdle, window } from '../../src/index.js'
import { localPeer, otherPeer, runSchedule } from '../facts.js'

const time = '2030-01-01T00:00:00.000Z'
const nowMs = Date.parse(time)

it('eager upgrades although another peer is upgrading', () => {
  expect(runSchedule(eager(), localPeer('b'), [otherPeer('a', 'transforming')]).decision).toBe('upgrade')
})

describe('at', () => {
  it('waits until the given time, and says so', () => {
    const decision = runSchedule(at({ time }), localPeer(), [], { nowMs: nowMs - 1 })
    expect(decision).toMatchObject({ decision: 'wait', kind: 'time', untilMs: nowMs })
  })

  it('upgrades from the given time on', () => {
    expect(runSchedule(at({ time }), localPeer(), [], { nowMs }).decision).toBe('upgrade')
  })
})

describe('manual', () => {
  it('waits for an approval and names the command for it', () => {
    expect(runSchedule(manual(), localPeer())).toMatchObject({
      decision: 'wait',
      kind: 'approval',
      reason: 'manual: waits for `instar peer approve 2` on this peer'
    })
  })

  it('upgrades once approved', () => {
    expect(runSchedule(manual(), localPeer(), [], { approved: true }).decision).toBe('upgrade')
  })
})

describe('window', () => {
  const nights = window({ days: ['sat'], from: '22:00', to: '02:30', zone: 'Europe/Berlin' })
  const askAt = (moment: string) => runSchedule(nights, localPeer(), [], { nowMs: Date.parse(moment) })

  it('is open until the next morning, and names the next opening', () => {
    expect(askAt('2026-06-06T19:59:00Z')).toMatchObject({
      decision: 'wait',
      kind: 'time',
      reason: 'window: opens Saturday 22:00 (Europe/Berlin)'
    })
    expect(askAt('2026-06-06T20:00:00Z').decision).toBe('upgrade')
    expect(askAt('2026-06-07T00:29:00Z').decision).toBe('upgrade')
    expect(askAt('2026-06-07T00:30:00Z').decision).toBe('wait')
  })

  it('is open twice in the hour that is repeated in autumn', () => {
    const open = ['00:29', '00:31', '01:29', '01:31'].map(each => askAt(`2026-10-25T${each}:00Z`).decision)
    expect(open).toEqual(['upgrade', 'wait', 'upgrade', 'wait'])
  })
})

describe('gradual', () => {
  const overHour = gradual({ overMs: 3_600_000 })
  const me = localPeer('m', { place: 0.5, readyMs: nowMs })

  it('lets a peer upgrade when its turn comes', () => {
    expect(runSchedule(overHour, me, [], { nowMs: nowMs + 1_799_999 })).toMatchObject({ untilMs: nowMs + 1_800_000 })
    expect(runSchedule(overHour, me, [], { nowMs: nowMs + 1_800_000 }).decision).toBe('upgrade')
  })

  it('lets a peer that has joined late upgrade once its turn has passed', () => {
    const others = Array.from({ length: 10 }, (_, i) => otherPeer(`${i}`, i < 6 ? 'committed' : 'introduced'))
    expect(runSchedule(overHour, me, others, { nowMs }).decision).toBe('upgrade')
    expect(runSchedule(overHour, me, others.slice(1), { nowMs }).decision).toBe('upgrade')
    expect(runSchedule(overHour, me, others.slice(2), { nowMs }).decision).toBe('wait')
  })
})

describe('bigFlip', () => {
  it('waits for the given time, and then until all peers are ready', () => {
    const schedule = bigFlip({ time })
    expect(runSchedule(schedule, localPeer(), [otherPeer('a')], { nowMs: nowMs - 1 })).toMatchObject({ untilMs: nowMs })
    const behind = otherPeer('b', 'fetching')
    expect(runSchedule(schedule, localPeer(), [otherPeer('a'), behind], { nowMs })).toMatchObject({
      kind: 'peers',
      waitsFor: ['b']
    })
    expect(runSchedule(schedule, localPeer(), [otherPeer('a')], { nowMs }).decision).toBe('upgrade')
  })
})

it('whenIdle waits until the peer has few calls', () => {
  const schedule = whenIdle({ callsPerSecond: 10 })
  expect(runSchedule(schedule, localPeer('m', { callsPerSecond: 11 }))).toMatchObject({
    decision: 'wait',
    kind: 'load'
  })
  expect(runSchedule(schedule, localPeer('m', { callsPerSecond: 10 })).decision).toBe('upgrade')
})
