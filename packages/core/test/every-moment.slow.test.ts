// Each test takes a peer through one scenario and crashes its process once. Together, the tests cover a crash before and after every
// effect, including each journal write. The peer must reach the same final state as without the crash, and must still be able to resume a
// stopped upgrade.

import { describe, expect, it } from 'vitest'
import { type ClassUpgrade, createFailureReason, type Descriptor, type HostPlan } from '@instar/formats'
import { classUpgrade, createVersionLog, repairDescriptor, twinUpgrade } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer, type SimulationOptions } from './simulation.js'
import { budget } from '../../../test/property-budget.js'

const rebootMs = 30

interface World {
  readonly simulation: Simulation
  readonly peer: SimulatedPeer
  /** Whether the fault of this scenario is still present. */
  isBroken: boolean
}

interface Journey {
  readonly log: readonly Descriptor[]
  readonly faults?: (world: () => World) => NonNullable<SimulationOptions['faults']>
  /** Called after every event, so that the scenario can send commands to the peer. */
  readonly meanwhile?: (world: World) => void
  readonly isOver: (peer: SimulatedPeer) => boolean
  /** Removes the fault. After that, the upgrade must succeed. */
  readonly mend?: (world: World) => void
  /** The versions that the peer must have run in the end, in order. */
  readonly runs: readonly number[]
}

type Shape = (version: number, over?: Partial<ClassUpgrade>) => ClassUpgrade
const logOf = (count: number, shape: Shape, over: Partial<ClassUpgrade> = {}): readonly Descriptor[] =>
  createVersionLog(count, version => ({ classes: [shape(version, version > 1 ? over : {})] })).map(
    each => each.descriptor
  )
const twoVersions = logOf(2, classUpgrade)
const entries = { transform: 'entries' } as const
const copies = logOf(2, classUpgrade, { back: 'copy' })
const twins = logOf(2, twinUpgrade)

const isSettledAt = (version: number) => (peer: SimulatedPeer) => peer.isSettledAt(version)
const isIn = (phase: string) => (peer: SimulatedPeer) => phaseOf(peer, 2) === phase && peer.state.host.status === 'up'
const isUpgrade = (plan: HostPlan): boolean => plan.steps.some(step => step.to === 2)
const resume = (world: World): void => {
  world.isBroken = false
  world.peer.input({ fact: 'operator', word: 'resume', version: 2 })
}
/** Creates a hook that runs `then` once, as soon as `when` is true and the peer process is up. */
const once = (when: (world: World) => boolean, then: (world: World) => void) => {
  const given = new WeakSet<Simulation>()
  return (world: World): void => {
    if (given.has(world.simulation) || !world.peer.isUp || !when(world)) return
    given.add(world.simulation)
    then(world)
  }
}
const whenever =
  (phase: string, then: (peer: SimulatedPeer) => void) =>
  ({ peer, isBroken }: World): void => {
    if (isBroken && peer.isUp && phaseOf(peer, 2) === phase) then(peer)
  }
const isUnhealthy = whenever('trial', peer => peer.input({ fact: 'operator', word: 'rollBack', version: 2 }))

const halt = { fact: 'halt', version: 2, unload: true, reason: 'it loses orders' } as const
const resumption = { fact: 'resume', version: 2, order: '2026-02-01T00:00:00.000Z' } as const

const journeys: Readonly<Record<string, Journey>> = {
  'an upgrade with a transform in the pause': { log: twoVersions, isOver: isSettledAt(2), runs: [2] },
  'an upgrade with a transform by entries': {
    log: logOf(2, classUpgrade, entries),
    isOver: isSettledAt(2),
    runs: [2]
  },
  'an upgrade to a twin': { log: twins, isOver: isSettledAt(2), runs: [2] },
  'an upgrade to a version that leaves the class alone': {
    log: createVersionLog(2, version => (version === 2 ? { classes: [] } : {})).map(each => each.descriptor),
    isOver: peer => peer.isUp && peer.state.running === 2 && phaseOf(peer, 2) === 'committed',
    runs: [2]
  },
  'a walk through four versions': { log: logOf(4, classUpgrade), isOver: isSettledAt(4), runs: [2, 3, 4] },
  'a superseded version, and the one that repairs it': {
    log: [
      ...copies,
      repairDescriptor(
        createVersionLog(2, version => ({ classes: [copies[version - 1]!.classes[0]!] })),
        1
      )
    ],
    isOver: isSettledAt(3),
    runs: [3]
  },
  'rolling back to a copy': {
    log: copies,
    meanwhile: isUnhealthy,
    isOver: isIn('rolledBack'),
    mend: resume,
    runs: [2, 1, 2]
  },
  'rolling back from a twin': {
    log: twins,
    meanwhile: isUnhealthy,
    isOver: isIn('rolledBack'),
    mend: resume,
    runs: [2, 1, 2]
  },
  'a rehearsal that fails': {
    log: twoVersions,
    faults: world => ({ rehearse: version => (version === 2 && world().isBroken ? 'it throws' : undefined) }),
    isOver: isIn('introduceFailed'),
    mend: resume,
    runs: [2]
  },
  'an introduction that fails': {
    log: twoVersions,
    faults: world => ({
      switch: plan =>
        world().isBroken && plan.future.length > 0 ? { cause: 'it does not load', stage: 'loaded' } : undefined
    }),
    isOver: isIn('introduceFailed'),
    mend: resume,
    runs: [2]
  },
  'a host that dies on its probation': {
    log: twoVersions,
    meanwhile: whenever('probation', peer =>
      peer.input({
        fact: 'hostExited',
        plan: peer.state.host.plan?.plan ?? 0,
        cause: createFailureReason('hostEnded', 'exit code 7'),
        crash: true
      })
    ),
    isOver: isIn('introduceFailed'),
    mend: resume,
    runs: [2]
  },
  'a transform that fails': {
    log: twoVersions,
    faults: world => ({
      switch: plan =>
        world().isBroken && isUpgrade(plan) ? { cause: 'the transform threw', stage: 'transforming' } : undefined
    }),
    isOver: isIn('failed'),
    mend: resume,
    runs: [2]
  },
  'a halt that withdraws what waits': {
    log: twoVersions,
    meanwhile: once(
      ({ peer }) => phaseOf(peer, 2) === 'probation',
      ({ peer }) => peer.trust(halt)
    ),
    isOver: isIn('halted'),
    mend: ({ peer }) => peer.trust(resumption),
    runs: [2]
  },
  'a halt of a trial': {
    log: copies,
    meanwhile: once(
      ({ peer }) => phaseOf(peer, 2) === 'trial',
      ({ peer }) => peer.trust(halt)
    ),
    isOver: isIn('rolledBack'),
    mend: ({ peer }) => peer.trust(resumption),
    runs: [2, 1, 2]
  }
}

/** What happens to the peer at the chosen moment: a crash, a wrong clock, or both. */
interface Mishap {
  readonly dies: boolean
  /** How far the wall clock jumps. This happens, for example, when an operator corrects the clock. */
  readonly jumpMs: number
}

/** Runs a scenario with a crash or a clock jump at the given moment. `met` is false if the scenario ended before that moment. */
function go(
  journey: Journey,
  moment: number,
  { dies, jumpMs }: Mishap
): { readonly met: boolean; readonly at: string } {
  const simulation = new Simulation({
    peers: 1,
    seed: 7,
    ...(journey.faults === undefined ? {} : { faults: journey.faults(() => world) })
  })
  const peer = simulation.peers[0]!
  const world: World = { simulation, peer, isBroken: true }
  let moments = 0
  let at = ''
  peer.killAt = (when, effect) => {
    if (moments++ !== moment) return false
    simulation.wallJumpMs = jumpMs
    at = `${when} ${effect.effect === 'persist' ? JSON.stringify(effect.entries) : effect.effect}`
    if (dies) simulation.rebootLater(peer, rebootMs)
    return dies
  }
  const until = (isOver: (peer: SimulatedPeer) => boolean): void =>
    simulation.run(() => {
      journey.meanwhile?.(world)
      return peer.served() !== undefined && isOver(peer)
    })
  peer.boot()
  for (const each of journey.log) simulation.publish(each)
  until(journey.isOver)
  if (journey.mend !== undefined) {
    // If the process crashes before it has recorded the resume command, send the command again.
    do {
      simulation.run(() => peer.isUp)
      journey.mend(world)
    } while (!peer.isUp)
    until(isSettledAt(2))
  }
  const where = `${dies ? 'dead' : 'alive'}, ${jumpMs} ms off, ${at}: ${peer.describe()}`
  const runs = peer.disk.journal.flatMap(entry => (entry.type === 'running' ? [entry.version] : []))
  expect(peer.state.damage, where).toBeUndefined()
  expect(runs, where).toEqual(journey.runs)
  expect(peer.served()?.[1], where).toBe(journey.runs.at(-1))
  return { met: at !== '', at }
}

/**
 * The main CI job tests only every seventh crash point. Crash points alternate between before and after an effect, so an odd step covers
 * both kinds.
 */
const stride = budget(7, 1)

describe('a process that crashes at any moment', () => {
  it.each(Object.entries(journeys))('of %s reaches the same final state', (_, journey) => {
    let moment = 0
    while (go(journey, moment, { dies: true, jumpMs: 0 }).met) moment += stride
    // The minimum number of crash points in a scenario. A lower count means that the scenario ended too early.
    expect(moment).toBeGreaterThan(40)
  })
})

const dayMs = 86_400_000

describe.each([
  ['a day back', -dayMs],
  ['a day forward', dayMs]
])('a clock that jumps %s at any moment', (_, jumpMs) => {
  it.each(Object.entries(journeys))('of %s does not change the final state, with or without a crash', (_, journey) => {
    for (const dies of [false, true]) {
      let moment = dies ? 3 : 0
      while (go(journey, moment, { dies, jumpMs }).met) moment += budget(23, 1)
      expect(moment).toBeGreaterThan(40)
    }
  })
})
