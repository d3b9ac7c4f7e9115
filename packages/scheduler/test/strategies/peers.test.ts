import { describe, expect, it } from 'vitest'
import { afterClass, all, any, at, canary, eager, firstThen, minimizeStateLoss, rolling } from '../../src/index.js'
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

  it('lets a stage continue after one failure in it, but not after two', () => {
    expect(ask(schedule, first, [canaryPeer('failed')]).decision).toBe('upgrade')
    expect(ask(schedule, first, [canaryPeer('failed'), other('d', 'failed', { place: 0.01 })]).decision).toBe('wait')
  })

  it.each(['failed', 'waiting', 'trial'] as const)('lets two commits outvote one peer in the phase %s', phase => {
    const early = { labels: { ring: 'early' } }
    const decide = (...phases: Parameters<typeof other>[1][]) =>
      ask(
        schedule,
        last,
        phases.map((each, i) => other(`p${i}`, each, early)),
        { nowMs: 3_600_000 }
      ).decision
    expect(decide(phase, 'committed', 'committed')).toBe('upgrade')
    expect(decide(phase, 'committed')).toBe('wait')
    expect(decide(phase, phase, 'committed', 'committed', 'committed')).toBe('wait')
  })

  it('finishes even if the earlier stages are empty: each stage then begins after the duration of two trials', () => {
    const askAt = (nowMs: number) => ask(schedule, last, [], { nowMs, stableMs: 1000 })
    expect(askAt(3999)).toMatchObject({ decision: 'wait', kind: 'time', untilMs: 4000 })
    expect(askAt(4000).decision).toBe('upgrade')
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

describe('minimizeStateLoss', () => {
  const schedule = minimizeStateLoss()
  const groups = ['g']
  const me = self('m', { groups })

  it.each([
    ['is upgrading', other('z', 'trial', { groups }), 'peers'],
    ['is silent', other('z', 'committed', { groups, reachable: false }), 'peers'],
    ['has failed', other('z', 'failed', { groups }), 'failures'],
    ['comes first, and is still on probation', other('a', 'probation', { groups }), 'peers'],
    ['comes first, but may be waiting for another group', other('a', 'introduced', { groups: ['g', 'h'] }), 'peers']
  ])('waits without a timeout for a member of its group that %s', (_, replica, kind) => {
    const decision = ask(schedule, me, [replica])
    expect(decision).toMatchObject({ decision: 'wait', kind, blockedBy: [replica.peer] })
    expect(decision).not.toHaveProperty('waitsFor.0')
  })

  it('names all ready members before this peer, but lets only the next one time out', () => {
    const members = [
      other('a', 'fetching', { groups }),
      other('b', 'introduced', { groups }),
      other('c', 'waiting', { groups })
    ]
    expect(ask(schedule, me, members)).toMatchObject({ decision: 'wait', waitsFor: ['b'], blockedBy: ['b', 'c'] })
  })

  it('waits one minute for a member before it that is not ready yet', () => {
    const late = [other('a', 'rehearsing', { groups })]
    const readyFor = (ms: number) => self('m', { groups, readyMs: 1_000_000 - ms })
    expect(ask(schedule, readyFor(59_000), late)).toMatchObject({
      decision: 'wait',
      blockedBy: ['a'],
      lookAgainMs: 1000
    })
    expect(ask(schedule, readyFor(60_000), late).decision).toBe('upgrade')
  })

  it('does not wait for peers of other groups', () => {
    expect(ask(schedule, me, [other('a', 'trial', { groups: ['h'] })]).decision).toBe('upgrade')
  })
})

describe('combined strategies', () => {
  const later = at({ time: '2030-01-01T00:00:00Z' })
  const one = rolling({ maxUnavailable: 1 })
  const busy = [other('a', 'trial')]

  it('`all` waits for each part, and gives every reason', () => {
    const decision = ask(all(later, one), self(), busy)
    expect(decision).toMatchObject({ decision: 'wait', kind: 'time', waitsFor: [], lookAgainMs: 60_000 })
    expect(decision.reason).toMatch(/^at: .*, and rolling: /)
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
    expect(ask(any(later, one), self(), busy).reason).toMatch(/^at: .*, or rolling: /)
  })

  it('firstThen gives each peer the strategy of its step', () => {
    const schedule = firstThen({ labels: { region: 'eu' } }, later, eager())
    const inEurope = { labels: { region: 'eu' } }
    expect(ask(schedule, self('m', inEurope))).toMatchObject({ kind: 'time' })
    expect(ask(schedule, self(), [other('a', 'introduced', inEurope)])).toMatchObject({ kind: 'peers' })
    expect(ask(schedule, self(), [other('a', 'committed', inEurope)]).decision).toBe('upgrade')
  })
})
