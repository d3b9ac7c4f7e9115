import { describe, expect, it } from 'vitest'
import { afterClass, all, any, at, canary, eager, firstThen, rolling } from '../../src/index.js'
import { ask, other, self } from '../facts.js'

describe('canary', () => {
  const schedule = canary({ stages: [{ percent: 10 }, { labels: { ring: 'early' } }] })
  const first = self('m', { place: 0.05 })
  const second = self('m', { labels: { ring: 'early' } })
  const last = self('m')
  const canaryPeer = (phase: Parameters<typeof other>[1]) => other('c', phase, { place: 0 })

  it('lets the first stage upgrade at once, and the second when the first has committed', () => {
    expect(ask(schedule, first, [canaryPeer('introduced')]).decision).toBe('upgrade')
    expect(ask(schedule, second, [canaryPeer('trial')])).toMatchObject({ kind: 'peers', waitsFor: ['c'] })
    expect(ask(schedule, second, [canaryPeer('committed')]).decision).toBe('upgrade')
  })

  it.each([
    ['waiting', { kind: 'peers', waitsFor: ['c'] }],
    ['rolledBack', { kind: 'failures', waitsFor: ['c'] }],
    ['committed', { kind: 'peers', waitsFor: expect.not.arrayContaining(['c']) as string[] }]
  ] as const)('names the second stage only once it has begun: the first one is in the phase %s', (phase, expected) => {
    const early = Array.from({ length: 50 }, (_, i) => other(`e${i}`, 'waiting', { labels: { ring: 'early' } }))
    expect(ask(schedule, last, [canaryPeer(phase), ...early])).toMatchObject(expected)
  })

  it('pauses when the version fails in an earlier stage, and names the peer', () => {
    expect(ask(schedule, last, [canaryPeer('rolledBack')])).toMatchObject({ kind: 'failures', waitsFor: ['c'] })
  })

  it.each([
    ['waiting', 'peers'],
    ['rolledBack', 'failures'],
    ['committed', undefined]
  ] as const)('follows the last announcement of its only canary, which went silent in the phase %s', (phase, kind) => {
    const silent = other('c', phase, { labels: { ring: 'early' }, reachable: false })
    const decision = ask(schedule, last, [silent], { nowMs: 86_400_000 })
    expect(decision).toMatchObject(kind === undefined ? { decision: 'upgrade' } : { kind, waitsFor: ['c'] })
  })

  it('begins a stage when 80 % of the peers before it have committed', () => {
    const decide = (committed: number) =>
      ask(
        schedule,
        last,
        [0, 1, 2, 3, 4].map(i => other(`p${i}`, i < committed ? 'committed' : 'trial', { place: 0.01 }))
      ).decision
    expect([decide(3), decide(4)]).toEqual(['wait', 'upgrade'])
  })

  it('waits for a canary that is on hold', () => {
    const held = other('c', 'waiting', { labels: { ring: 'early' }, isBlocked: true, overstays: true })
    expect(ask(schedule, self('m', { freeSinceMs: 0 }), [held])).toMatchObject({ waitsFor: ['c'] })
  })

  it('lets one peer go first if no peer matches a stage', () => {
    expect(ask(schedule, last, [other('z')]).decision).toBe('upgrade')
    expect(ask(schedule, last, [other('a')])).toMatchObject({ waitsFor: ['a'] })
  })
})

describe('afterClass', () => {
  const schedule = afterClass({ class: 'Server' })
  const server = (phase: Parameters<typeof other>[1]) => other('s', phase, { class: 'Server' })

  it('waits for the other class, and only for that', () => {
    expect(ask(schedule, self(), [server('introduced')])).toMatchObject({ kind: 'peers', waitsFor: ['s'] })
    expect(ask(schedule, self(), [server('committed'), other('a')]).decision).toBe('upgrade')
  })

  it('names the failed peers if that class cannot finish without them', () => {
    const late = other('l', 'introduced', { class: 'Server' })
    expect(ask(schedule, self(), [late, server('rolledBack')])).toMatchObject({ kind: 'failures', waitsFor: ['s'] })
  })

  it('waits while no peer of that class is known', () => {
    expect(ask(schedule, self(), [other('a', 'committed')]).decision).toBe('wait')
  })

  it('does not make the peers of that class wait', () => {
    expect(ask(schedule, self('m', { class: 'Server' }), [server('introduced')]).decision).toBe('upgrade')
  })
})

describe('combined strategies', () => {
  const later = at({ time: '2030-01-01T00:00:00Z' })
  const one = rolling({ maxUnavailable: 1 })
  const busy = [other('a', 'trial')]

  it('`all` waits for each part, and gives every reason', () => {
    const decision = ask(all(later, one), self(), busy)
    expect(decision).toMatchObject({ decision: 'wait', kind: 'time', waitsFor: [], lookAgainMs: 30_000 })
    expect(decision.reason).toMatch(/^at: .*, and wave 1 /)
    expect(ask(all(eager(), one), self(), []).decision).toBe('upgrade')
  })

  it('`all` needs less than a second of processor time if a part waits for 40,000 peers', () => {
    const many = Array.from({ length: 40_000 }, (_, i) => other(`${100_000 + i}`.padStart(52, 'p'), 'trial'))
    const before = process.cpuUsage()
    expect(ask(all(one, later), self(), many).decision).toBe('wait')
    expect(process.cpuUsage(before).user).toBeLessThan(1_000_000)
  })

  it('`any` upgrades if one part allows it', () => {
    expect(ask(any(later, eager()), self()).decision).toBe('upgrade')
    expect(ask(any(later, one), self(), busy).reason).toMatch(/^at: .*, or wave 1 /)
  })

  it('firstThen gives each peer the strategy of its step', () => {
    const schedule = firstThen({ labels: { region: 'eu' } }, later, eager())
    const inEurope = { labels: { region: 'eu' } }
    expect(ask(schedule, self('m', inEurope))).toMatchObject({ kind: 'time' })
    expect(ask(schedule, self(), [other('a', 'introduced', inEurope)])).toMatchObject({ kind: 'peers' })
    expect(ask(schedule, self(), [other('a', 'committed', inEurope)]).decision).toBe('upgrade')
  })
})
