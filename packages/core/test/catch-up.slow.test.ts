import { describe, expect, it } from 'vitest'
import { type ClassUpgrade, createFailureReason } from '@instar/formats'
import { buildRoutingTable, type Effect } from '../src/index.js'
import {
  asPatch,
  classUpgrade,
  createVersionLog,
  repairDescriptor,
  twinUpgrade
} from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer, type SimulationOptions } from './simulation.js'
import { budget } from '../../../test/property-budget.js'
import { certifiedAdmission } from './claims.js'

type Shape = (version: number) => Partial<ClassUpgrade>

/**
 * Creates a network in which one peer was shut down at version 1, while all other peers committed all later versions. `effects` records
 * what the late peer does after its next start.
 */
function late(
  count: number,
  shape: Shape = () => ({}),
  options: Partial<SimulationOptions> = {},
  others = 1
): {
  simulation: Simulation
  ahead: SimulatedPeer
  away: SimulatedPeer
  effects: Effect[]
  log: ReturnType<typeof createVersionLog>
} {
  const simulation = new Simulation({
    peers: others + 1,
    seed: 5,
    timing: { introduceGraceMs: 0 },
    asksOperators: true,
    ...options
  })
  const [ahead, ...rest] = simulation.peers as [SimulatedPeer, ...SimulatedPeer[]]
  const away = rest.at(-1)!
  const log = createVersionLog(count, version => ({
    classes: [classUpgrade(version, version > 1 ? shape(version) : kindOf(shape(2)))]
  }))
  ahead.boot()
  for (const { descriptor } of log.slice(0, 1)) simulation.publish(descriptor)
  simulation.run(() => ahead.served() !== undefined)
  for (const peer of rest) peer.boot()
  simulation.run(() => simulation.peers.every(peer => peer.served() !== undefined))
  away.kill()
  for (const { descriptor } of log.slice(1)) for (const peer of simulation.peers) peer.learn(descriptor, 1)
  const present = simulation.peers.filter(peer => peer !== away)
  simulation.run(() => present.every(peer => peer.state.log.length === count))
  for (const peer of present) for (const { version } of log) peer.input({ fact: 'operator', word: 'approve', version })
  simulation.run(() => present.every(peer => peer.isCommittedAt(count)))
  const effects: Effect[] = []
  away.killAt = (when, effect) => {
    if (when === 'before') effects.push(effect)
    return false
  }
  return { simulation, ahead, away, effects, log }
}

const isSwitch = (effect: Effect): effect is Extract<Effect, { effect: 'switchHost' }> => effect.effect === 'switchHost'
const switchesOf = (effects: readonly Effect[]): string[] =>
  effects.filter(isSwitch).map(({ purpose, plan }) => `${purpose} ${plan.object.version}`)
/** Returns the host plans that would delete the data that only this twin version stores. */
const plansWithoutTwin = (effects: readonly Effect[], version: number) =>
  effects.filter(isSwitch).filter(({ plan }) => plan.object.version < version && plan.future.length === 0)
const runsOf = (peer: SimulatedPeer): number[] =>
  peer.disk.journal.flatMap(entry => (entry.type === 'running' ? [entry.version] : []))

const program = { files: { 'linux-x64': 'a'.repeat(64) }, run: ['./serve'], ready: '/', config: [] }
const asProgram = { state: 'directory', transform: 'none', program } as const
const config = () => ({ programs: { platform: 'linux-x64' } })
const kindOf = (upgrade: Partial<ClassUpgrade>) => (upgrade.program === undefined ? {} : asProgram)

describe('a peer that returns after the others have upgraded', () => {
  it('rehearses each version of a program on its data, so that each pause is predicted', () => {
    const { simulation, away, effects } = late(3, () => asProgram, { config })
    away.boot()
    simulation.run(() => away.isCommittedAt(3))
    expect(effects.flatMap(each => (each.effect === 'rehearseState' ? each.version : []))).toEqual([2, 3])
  })

  it.each([
    [2, 'a member connects'],
    [3, 'a member connects'],
    [2, 'its operator approves']
  ])('reaches only a stranger, and waits with version %i until %s', (version, event) => {
    const { simulation, ahead, away } = late(version)
    away.boot()
    away.input({ fact: 'neighbours', peers: ['stranger'] })
    simulation.run(() => away.describe().includes('reaches no other member'))
    expect(() => simulation.run(() => away.state.running > 1, 3_600_000)).toThrow('stuck')
    if (event === 'a member connects') away.input({ fact: 'neighbours', peers: [ahead.state.config.peer] })
    else away.input({ fact: 'operator', word: 'approve', version })
    simulation.run(() => away.isCommittedAt(version))
  })

  it.each([
    ['class', {}, [5]],
    ['program', asProgram, [2, 3, 4, 5]]
  ] as const)('with a %s needs the code of these patches (%#)', (_, kind, needed) => {
    const { simulation, away, effects } = late(5, () => ({ ...asPatch, ...kind }), { config })
    away.boot()
    simulation.run(() => away.isCommittedAt(5))
    const fetched = effects.flatMap(each => (each.effect === 'fetchBundle' ? each.bundle : []))
    expect(runsOf(away)).toEqual(needed)
    expect(fetched).toEqual(expect.arrayContaining(needed.map(version => classUpgrade(version).bundle)))
  })

  it('skips patches whose code no peer has any more', () => {
    const lost = [2, 3, 4].map(version => classUpgrade(version).bundle)
    const lostBundle = (peer: SimulatedPeer, bundle: string) => peer.index === 1 && lost.includes(bundle)
    const { simulation, away } = late(5, () => asPatch, { faults: { lostBundle } })
    away.boot()
    simulation.run(() => away.isCommittedAt(5))
    expect(runsOf(away)).toEqual([5])
  })

  it('needs disk space for two states when it upgrades through several versions', () => {
    const mebibyte = 1024 * 1024
    let freeDiskBytes = 150 * mebibyte
    const machine = (peer: SimulatedPeer) => (peer.index === 1 ? { freeDiskBytes, stateBytes: 100 * mebibyte } : {})
    const { simulation, away } = late(3, () => ({}), { faults: { machine } })
    away.boot()
    simulation.run(() => /its disk has 150 MiB free, but it needs 208 MiB/.test(away.describe()))
    freeDiskBytes = 250 * mebibyte
    simulation.run(() => away.isSettledAt(3))
    expect(runsOf(away)).toEqual([3])
  })

  it('upgrades to the last committed version in one switch, after one rehearsal, with only that version on trial', () => {
    const { simulation, away, effects } = late(6)
    away.boot()
    simulation.run(() => phaseOf(away, 6) === 'trial')
    expect(away.announced).toMatchObject({
      running: { version: 6 },
      floor: 1,
      versions: [{ version: 6, phase: 'trial' }]
    })
    simulation.run(() => away.isSettledAt(6))
    expect(runsOf(away)).toEqual([6])
    expect(switchesOf(effects).slice(0, 2)).toEqual(['start 1', 'upgrade 6'])
    const walk = effects.filter(isSwitch).find(each => each.purpose === 'upgrade')!
    expect(walk.plan.steps.map(step => step.to)).toEqual([2, 3, 4, 5, 6])
    expect(
      effects
        .filter(each => each.effect === 'rehearse')
        .at(-1)
        ?.plans.map(plan => plan.object.version)
    ).toEqual([1, 6])
    expect(
      [2, 3, 4, 5].map(version =>
        away.disk.journal.some(each => each.type === 'phase' && each.version === version && each.phase === 'committed')
      )
    ).toEqual([true, true, true, true])
  })

  it('rolls back to the version where it started, and then upgrades to the one before the failed version (R22)', () => {
    const { simulation, away } = late(4, () => ({ back: 'copy' }))
    away.boot()
    simulation.run(() => phaseOf(away, 4) === 'trial')
    expect(away.state.host.plan?.rollback).toEqual({ by: 'copy', to: 1 })
    away.input({ fact: 'operator', word: 'rollBack', version: 4 })
    simulation.run(() => phaseOf(away, 4) === 'rolledBack')
    expect(runsOf(away)).toEqual([4, 1])
    simulation.run(() => away.state.running === 3 && phaseOf(away, 3) === 'committed')
    expect(runsOf(away)).toEqual([4, 1, 3])
    expect(phaseOf(away, 4)).toBe('rolledBack')
  })

  const patch = { compatible: true, future: undefined, past: undefined, transform: 'none', back: 'exact' } as const
  it.each([
    ['twins', twinUpgrade],
    ['patches', version => classUpgrade(version, version === 1 ? {} : patch)]
  ] satisfies Array<[string, (version: number) => ClassUpgrade]>)(
    'rolls back to its old object if all steps are %s',
    (_what, upgrade) => {
      const { simulation, away } = late(3, upgrade)
      away.boot()
      simulation.run(() => phaseOf(away, 3) === 'trial')
      expect(away.state.host.plan?.rollback).toMatchObject({ by: 'exact', object: { version: 1 } })
      away.input({ fact: 'operator', word: 'rollBack', version: 3 })
      simulation.run(() => phaseOf(away, 3) === 'rolledBack')
      expect(runsOf(away)).toEqual([3, 1])
    }
  )

  it.each<[string, Shape, number[]]>([
    ['a twin after a version without a rollback', version => (version === 4 ? twinUpgrade(4) : {}), [3, 4]],
    ['a copy after a version without a rollback', version => (version === 3 ? {} : { back: 'copy' }), [3, 4]],
    ['a version without a rollback after twins', version => (version === 4 ? {} : twinUpgrade(version)), [4]],
    ['a version that needs an approval', version => (version === 3 ? manual : {}), [2]]
  ])(
    "combines versions in one switch only if rolling back still keeps each version's guarantees: %s",
    (_what, shape, expected) => {
      const { simulation, away } = late(4, shape)
      away.boot()
      simulation.run(() => away.isCommittedAt(expected.at(-1)!) || phaseOf(away, 3) === 'waiting')
      expect(runsOf(away)).toEqual(expected)
    }
  )

  it('upgrades separately to a version whose rollback is a reverse transform, with its own rehearsal (R22)', () => {
    const ways = {
      exact: (version: number) => twinUpgrade(version),
      copy: () => ({ back: 'copy' as const }),
      transform: () => ({ back: 'transform' as const, loses: 'who came last' }),
      none: () => ({})
    }
    const kinds = Object.keys(ways) as Array<keyof typeof ways>
    const seen = { walks: 0, back: 0, oneByOne: 0 }
    for (const second of kinds) {
      for (const third of kinds) {
        const backs = [second, third]
        const { simulation, away, effects } = late(3, version => ways[backs[version - 2] ?? 'none'](version))
        away.boot()
        const isWalk = (): boolean => away.state.walk?.isBegun === true
        simulation.run(() => away.isCommittedAt(3) || (isWalk() && phaseOf(away, 3) === 'trial'))
        if (isWalk()) {
          seen.walks++
          if (third !== 'none') {
            away.input({ fact: 'operator', word: 'rollBack', version: 3 })
            simulation.run(() => phaseOf(away, 3) === 'rolledBack')
            expect(away.state.running).toBe(1)
            seen.back++
          }
        } else seen.oneByOne++
        const plans = effects.filter(isSwitch).map(each => each.plan)
        const walked = plans.filter(each => each.object.version === 3 && each.steps.length > 1)
        expect(walked.length > 0, backs.join()).toBe(third !== 'transform' && runsOf(away)[0] === 3)
        for (const { rollback } of walked) expect(rollback?.by, backs.join()).not.toBe('transform')
        if (walked.length > 0) expect(plans.some(each => each.reverse !== undefined)).toBe(false)
      }
    }
    expect(seen).toEqual({ walks: 8, back: 4, oneByOne: 8 })
  })

  it('relies on stored announcements after a short wait if no peer answers', () => {
    const { simulation, away, effects } = late(4)
    const heard = simulation.peers.filter(peer => peer !== away).map(peer => peer.announced!)
    for (const peer of simulation.peers) if (peer !== away) peer.kill()
    away.boot()
    // Pretend that these announcements come from the peer's own store, and not from a neighbour.
    away.state.synced = false
    for (const peer of simulation.peers) peer.announced = undefined
    const sync = simulation.nowMs + 5
    simulation.run(() => simulation.nowMs >= sync)
    away.state.synced = false
    const ageMs = 3 * 86_400_000
    for (const announcement of heard)
      away.input({ fact: 'announcement', announcement, ageMs, silentMs: ageMs, admission: certifiedAdmission })
    expect(away.state.walk).toBeUndefined()
    expect(away.describe()).toContain('asks the other peers')
    const asked = simulation.nowMs
    simulation.run(() => away.state.walk !== undefined)
    expect(simulation.nowMs - asked).toBeLessThanOrEqual(10_000)
    simulation.run(() => away.isCommittedAt(4))
    expect(runsOf(away)).toEqual([4])
    expect(switchesOf(effects).slice(0, 2)).toEqual(['start 1', 'upgrade 4'])
  })

  it('upgrades version by version if too few of the others have committed them', () => {
    const { simulation, away, log } = late(4, () => ({}), {}, 4)
    // Three of the four other peers have not upgraded beyond version 2.
    for (const peer of simulation.peers.slice(1, 4)) {
      const announced = peer.announced!
      peer.kill()
      const running = { version: 2, chainId: log[1]!.chainId.slice(0, 16) }
      peer.announced = {
        ...announced,
        seq: announced.seq + 1,
        running,
        class: 'Counter2',
        floor: 2,
        served: [1, 2],
        versions: []
      }
    }
    away.boot()
    simulation.run(() => away.isCommittedAt(4), 3_600_000)
    expect(runsOf(away)).toEqual([2, 3, 4])
  })

  it('stops before a halted version, and continues without a restart when it is resumed', () => {
    const { simulation, away } = late(6)
    away.boot()
    away.trust({ fact: 'halt', version: 5, unload: false, reason: 'it loses orders' })
    simulation.run(() => away.isCommittedAt(4))
    expect(runsOf(away)).toEqual([4])
    expect(phaseOf(away, 5)).toBe('halted')
    away.trust({ fact: 'resume', version: 5, order: '2026-02-01T00:00:00.000Z' })
    simulation.run(() => away.isCommittedAt(6))
    expect(runsOf(away)).toEqual([4, 6])
  })

  it('cancels a switch through several versions when one of them is halted, and keeps the running version', () => {
    const { simulation, away } = late(4)
    away.boot()
    simulation.run(() => phaseOf(away, 4) === 'transforming')
    away.trust({ fact: 'halt', version: 3, unload: false, reason: 'it loses orders' })
    simulation.run(() => away.state.host.status === 'up' && away.state.host.switching === undefined)
    expect(away.state.running).toBe(1)
    expect(away.disk.meta?.current).toBe(1)
    simulation.run(() => away.isCommittedAt(2))
    expect(runsOf(away)).toEqual([2])
  })

  it.each([4, undefined])(
    'rehearses versions separately when their combined rehearsal fails, and upgrades to those before the faulty one (suspect: %s)',
    step => {
      let tries = 0
      let isAway = true
      const { simulation, away, effects } = late(6, () => ({}), {
        faults: {
          walk: plan => (!isAway && plan.object.version === 6 ? { cause: 'the transform threw', step } : undefined),
          rehearse: version => (!isAway && version === 4 ? (tries++, 'it throws') : undefined)
        }
      })
      isAway = false
      away.boot()
      simulation.run(() => phaseOf(away, 4) === 'introduceFailed')
      const before = effects.filter(each => each.effect === 'rehearse').length
      const { nowMs } = simulation
      simulation.always(away, 100_000, () => undefined)
      simulation.run(() => simulation.nowMs >= nowMs + 100_000)
      expect(away.state.running).toBe(3)
      expect(runsOf(away)).toEqual(step === undefined ? [2, 3] : [3])
      expect(effects.filter(each => each.effect === 'rehearse').length, 'no further rehearsal').toBe(before)
      expect(tries).toBe(1)
    }
  )

  it('skips a superseded version', () => {
    const { simulation, ahead, away, log } = late(4)
    const fixed = repairDescriptor(log, 1)
    for (const peer of [ahead, away]) peer.learn(fixed, 1)
    simulation.run(() => ahead.isCommittedAt(5))
    away.boot()
    simulation.run(() => away.isSettledAt(5))
    expect(runsOf(away)).toEqual([5])
    expect(buildRoutingTable(away.state).entries[3]).toMatchObject({ version: 4, state: 'superseded', by: 5 })
  })

  it('completes a switch through several versions after a crash at any moment', () => {
    let moments = 0
    for (let dies = 0; dies < 400; dies += budget(7, 1)) {
      const { simulation, away } = late(4)
      let count = 0
      away.killAt = () => {
        if (count++ !== dies) return false
        moments++
        simulation.rebootLater(away, 30)
        return true
      }
      away.boot()
      simulation.run(() => away.isSettledAt(4) && away.served() !== undefined)
      expect(runsOf(away)).toEqual([4])
      expect(away.disk.meta?.current).toBe(4)
      if (count <= dies) break
    }
    expect(moments).toBeGreaterThan(budget(5, 40))
  })

  it.each(['nothing else has happened', 'the peer has restarted on trial', 'a caller had got the twin unloaded'])(
    'keeps a twin loaded if the patch after it rolls back to the start of the switch, and %s',
    history => {
      const { simulation, away, effects } = late(4, version => (version === 3 ? twinUpgrade(3) : patch))
      if (history.includes('unloaded')) away.disk.journal.push({ type: 'policy', set: { hold: true } })
      away.boot()
      if (history.includes('unloaded')) {
        simulation.run(() => away.served()?.[1] === 4)
        const by = { caller: 'stranger', method: 'add', revision: 1 }
        away.input({
          fact: 'simulationFailed',
          plan: away.state.host.plan!.plan,
          revision: 3,
          cause: createFailureReason('simulation', 'it threw'),
          by
        })
        away.input({ fact: 'operator', word: 'resume' })
      }
      simulation.run(() => phaseOf(away, 4) === 'trial')
      effects.length = 0
      if (history.includes('restarted')) {
        away.kill()
        away.boot()
      }
      away.input({ fact: 'operator', word: 'rollBack', version: 4 })
      simulation.run(() => phaseOf(away, 4) === 'rolledBack' && away.isCommittedAt(3))
      expect(runsOf(away).slice(0, 2)).toEqual([4, 1])
      expect(plansWithoutTwin(effects, 3)).toEqual([])
    }
  )

  it.each([2, 3])('starts again after the root has rejected version %i of a switch that was on trial', rejected => {
    const { simulation, away } = late(3, () => ({ back: 'copy' }))
    away.boot()
    simulation.run(() => phaseOf(away, 3) === 'trial')
    away.decide(rejected, [])
    const isBack = () => away.state.log.length === rejected - 1 && away.served()?.[1] === rejected - 1
    simulation.run(() => isBack() && away.state.running === rejected - 1)
    away.kill()
    away.boot()
    simulation.run(isBack)
    expect([away.state.damage, away.state.walk]).toEqual([undefined, undefined])
  })

  it('cancels a switch that it is still rehearsing if the root rejects the last version', () => {
    const { simulation, away, effects } = late(3)
    away.boot()
    simulation.run(() => away.state.walk?.effect !== undefined)
    away.decide(3, [])
    simulation.run(() => away.isCommittedAt(2))
    expect(runsOf(away)).toEqual([2])
    expect(effects.map(({ effect }) => effect)).toContain('cancelRehearsal')
  })

  it('does not blame a crash on trial on a version that the switch has passed during its probation', () => {
    const { simulation, away } = late(3, () => ({ back: 'copy', probationMs: 60_000 }))
    away.disk.journal.push({ type: 'policy', set: { hold: true } })
    away.boot()
    simulation.run(() => phaseOf(away, 2) === 'probation')
    away.input({ fact: 'operator', word: 'resume' })
    simulation.run(() => phaseOf(away, 3) === 'trial')
    away.input({
      fact: 'hostExited',
      plan: away.state.host.plan!.plan,
      cause: createFailureReason('hostEnded', 'it exited'),
      crash: true
    })
    expect([runsOf(away), phaseOf(away, 2)]).toEqual([[3], 'known'])
  })

  it.each(['is killed', 'fails'])('keeps a served twin loaded if the switch through several versions %s', ending => {
    let fails = false
    const { simulation, away, effects } = late(3, version => (version === 2 ? patch : twinUpgrade(3)), {
      faults: {
        switch: plan =>
          fails && plan.object.version === 3 ? { cause: 'no room', stage: 'activated', restored: true } : undefined
      }
    })
    away.boot()
    away.input({ fact: 'operator', word: 'hold' })
    simulation.run(() => away.served()?.[1] === 3)
    effects.length = 0
    fails = ending === 'fails'
    away.input({ fact: 'operator', word: 'resume' })
    simulation.run(() => away.state.walk?.isBegun === true)
    if (fails) simulation.run(() => away.state.walk === undefined)
    else {
      away.kill()
      away.boot()
    }
    fails = false
    simulation.run(() => away.isCommittedAt(3))
    expect(plansWithoutTwin(effects, 3)).toEqual([])
  })

  it('continues with the next step after a crash between two steps, and serves nothing in between', () => {
    const { simulation, away, effects } = late(5)
    away.boot()
    simulation.run(() => away.disk.walkedTo === 3)
    away.kill()
    effects.length = 0
    away.boot()
    simulation.run(() => phaseOf(away, 5) === 'trial')
    expect(switchesOf(effects)).toEqual(['upgrade 5'])
  })
})

const manual = {
  schedule: { strategy: { type: 'manual' }, deadline: '2100-01-01T00:00:00.000Z', deadlineSpreadMs: 0 }
} as const

describe('a peer that returns', () => {
  it('still waits ten seconds for an admitted neighbour after it has synced with a stranger', () => {
    const simulation = new Simulation({ peers: 2, seed: 1, timing: { introduceGraceMs: 1000 } })
    const [other, returning] = simulation.peers as [SimulatedPeer, SimulatedPeer]
    const [first, ...later] = createVersionLog(3)
    for (const peer of simulation.peers) peer.boot()
    simulation.publish(first!.descriptor)
    simulation.run(() => returning.isSettledAt(1))
    returning.kill()
    for (const { descriptor } of later) simulation.publish(descriptor)
    simulation.run(() => other.isCommittedAt(3))

    const input = returning.input.bind(returning)
    returning.input = fact => input(fact.fact === 'synced' ? { ...fact, peer: 'stranger' } : fact)
    const startedMs = simulation.nowMs
    returning.boot()
    returning.input({ fact: 'announcement', announcement: other.announced!, ageMs: 0, admission: certifiedAdmission })
    simulation.run(() => returning.state.running > 1)
    expect(returning.state.running).toBe(3)
    expect(simulation.nowMs - startedMs).toBeGreaterThanOrEqual(10_000)
  })
})
