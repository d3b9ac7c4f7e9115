import { describe, expect, it } from 'vitest'
import { afterClass, all, any, at, canary, eager, firstThen, rolling, wait } from '../../src/index.js'
import { localPeer, otherPeer, runSchedule } from '../facts.js'

describe('canary', () => {
  const schedule = canary({ stages: [{ percent: 10 }, { labels: { ring: 'early' } }] })
  const first = localPeer('m', { place: 0.05 })
  const second = localPeer('m', { labels: { ring: 'early' } })
  const last = localPeer('m')
  const canaryPeer = (phase: Parameters<typeof otherPeer>[1]) => otherPeer('c', phase, { place: 0 })

  it('lets the first stage upgrade at once, and the second when the first has committed', () => {
    expect(runSchedule(schedule, first, [canaryPeer('introduced')]).decision).toBe('upgrade')
    expect(runSchedule(schedule, second, [canaryPeer('trial')])).toMatchObject({ kind: 'peers', waitsFor: ['c'] })
    expect(runSchedule(schedule, second, [canaryPeer('committed')]).decision).toBe('upgrade')
  })

  it.each([
    ['waiting', { kind: 'peers', waitsFor: ['c'] }],
    ['rolledBack', { kind: 'failures', waitsFor: ['c'] }],
    ['committed', { kind: 'peers', waitsFor: expect.not.arrayContaining(['c']) as string[] }]
  ] as const)('names the second stage only once it has begun: the first one is in the phase %s', (phase, expected) => {
    const early = Array.from({ length: 50 }, (_, i) => otherPeer(`e${i}`, 'waiting', { labels: { ring: 'early' } }))
    expect(runSchedule(schedule, last, [canaryPeer(phase), ...early])).toMatchObject(expected)
  })

  it('pauses when the version fails in an earlier stage, and names the peer', () => {
    expect(runSchedule(schedule, last, [canaryPeer('rolledBack')])).toMatchObject({ kind: 'failures', waitsFor: ['c'] })
  })

  it.each([
    ['waiting', 'peers'],
    ['rolledBack', 'failures'],
    ['committed', undefined]
  ] as const)('follows the last announcement of its only canary, which went silent in the phase %s', (phase, kind) => {
    const silent = otherPeer('c', phase, { labels: { ring: 'early' }, reachable: false })
    const decision = runSchedule(schedule, last, [silent], { nowMs: 86_400_000 })
    expect(decision).toMatchObject(kind === undefined ? { decision: 'upgrade' } : { kind, waitsFor: ['c'] })
  })

  it('begins a stage when 80 % of the peers before it have committed', () => {
    const decide = (committed: number) =>
      runSchedule(
        schedule,
        last,
        [0, 1, 2, 3, 4].map(i => otherPeer(`p${i}`, i < committed ? 'committed' : 'trial', { place: 0.01 }))
      ).decision
    expect([decide(3), decide(4)]).toEqual(['wait', 'upgrade'])
  })

  it('waits for a canary that is on hold', () => {
    const held = otherPeer('c', 'waiting', { labels: { ring: 'early' }, isBlocked: true, overstays: true })
    expect(runSchedule(schedule, localPeer('m', { freeSinceMs: 0 }), [held])).toMatchObject({ waitsFor: ['c'] })
  })

  it('lets one peer go first if no peer matches a stage', () => {
    expect(runSchedule(schedule, last, [otherPeer('z')]).decision).toBe('upgrade')
    expect(runSchedule(schedule, last, [otherPeer('a')])).toMatchObject({ waitsFor: ['a'] })
  })
})

describe('afterClass', () => {
  const schedule = afterClass({ class: 'Server' })
  const server = (phase: Parameters<typeof otherPeer>[1]) => otherPeer('s', phase, { class: 'Server' })

  it('waits for the other class, and only for that', () => {
    expect(runSchedule(schedule, localPeer(), [server('introduced')])).toMatchObject({ kind: 'peers', waitsFor: ['s'] })
    expect(runSchedule(schedule, localPeer(), [server('committed'), otherPeer('a')]).decision).toBe('upgrade')
  })

  it('names the failed peers if that class cannot finish without them', () => {
    const late = otherPeer('l', 'introduced', { class: 'Server' })
    expect(runSchedule(schedule, localPeer(), [late, server('rolledBack')])).toMatchObject({
      kind: 'failures',
      waitsFor: ['s']
    })
  })

  it('waits while no peer of that class is known', () => {
    expect(runSchedule(schedule, localPeer(), [otherPeer('a', 'committed')]).decision).toBe('wait')
  })

  it('does not make the peers of that class wait', () => {
    expect(runSchedule(schedule, localPeer('m', { class: 'Server' }), [server('introduced')]).decision).toBe('upgrade')
  })
})

describe('combined strategies', () => {
  const later = at({ time: '2030-01-01T00:00:00Z' })
  const one = rolling({ maxUnavailable: 1 })
  const busy = [otherPeer('a', 'trial')]

  it('`all` waits for each part, and gives every reason', () => {
    const decision = runSchedule(all(later, one), localPeer(), busy)
    expect(decision).toMatchObject({ decision: 'wait', kind: 'time', waitsFor: [], lookAgainMs: 30_000 })
    expect(decision.reason).toMatch(/^at: .*, and wave 1 /)
    expect(runSchedule(all(eager(), one), localPeer(), []).decision).toBe('upgrade')
  })

  it('`all` reads the list of each part only a few times, however many peers it names', () => {
    const peers = Array.from({ length: 1000 }, (_, i) => `p${i}`)
    let reads = 0
    const waitsFor = new Proxy(peers, {
      get(target, key): unknown {
        reads++
        return Reflect.get(target, key)
      }
    })
    const part = () => wait('for many', { waitsFor })
    expect(runSchedule(all(part, part), localPeer())).toMatchObject({ waitsFor: peers })
    expect(reads).toBeLessThan(20 * peers.length)
  })

  it('`any` upgrades if one part allows it', () => {
    expect(runSchedule(any(later, eager()), localPeer()).decision).toBe('upgrade')
    expect(runSchedule(any(later, one), localPeer(), busy).reason).toMatch(/^at: .*, or wave 1 /)
  })

  it('firstThen gives each peer the strategy of its step', () => {
    const schedule = firstThen({ labels: { region: 'eu' } }, later, eager())
    const inEurope = { labels: { region: 'eu' } }
    expect(runSchedule(schedule, localPeer('m', inEurope))).toMatchObject({ kind: 'time' })
    expect(runSchedule(schedule, localPeer(), [otherPeer('a', 'introduced', inEurope)])).toMatchObject({
      kind: 'peers'
    })
    expect(runSchedule(schedule, localPeer(), [otherPeer('a', 'committed', inEurope)]).decision).toBe('upgrade')
  })
})
