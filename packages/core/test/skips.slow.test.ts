import { expect, it } from 'vitest'
import type { ClassUpgrade, Descriptor, MigrationSteps } from '@instar/formats'
import { buildRoutingTable, findOperatorCommandBlocker } from '../src/index.js'
import { findAnnouncedPhase } from '../src/roster/entry.js'
import { asPatch, classUpgrade, descriptor, repairDescriptor } from '../../formats/test/descriptors.js'
import { crashHost, phaseOf } from './one-peer.js'
import { Simulation, type SimulationOptions } from './simulation.js'

const program = { files: { any: 'a'.repeat(64) }, run: ['./serve'], ready: '/', config: [], migrations: 'steps' }
const asProgram = { state: 'directory', program } as const
const failsToLoad = (...bad: number[]) => ({ rehearse: (v: number) => (bad.includes(v) ? 'it throws' : undefined) })

function stepsOf(names: string[], more: Partial<MigrationSteps> = {}): Partial<Descriptor> {
  const files = Object.fromEntries(names.map(name => [name, '00000000']))
  return { steps: [{ className: 'Counter1', files, gone: [], accepted: [], had: {}, ...more }] }
}

/** Starts one peer at version 1. Each command of the result lets ten seconds pass. */
function start(options: Partial<SimulationOptions> = {}, kind: Partial<ClassUpgrade> = {}) {
  const config = () => ({ programs: { platform: 'linux-x64' } })
  const simulation = new Simulation({ peers: 1, seed: 1, config, ...options })
  const peer = simulation.peers[0]!
  function settle() {
    let isOver = false
    simulation.always(peer, 10_000, () => (isOver = true))
    simulation.run(() => isOver)
  }
  function release(over: Partial<ClassUpgrade> = {}, fields: Partial<Descriptor> = {}) {
    const { log } = peer.state
    const classes = [classUpgrade(log.length + 1, { ...(log.length > 0 && asPatch), ...kind, ...over })]
    simulation.publish(descriptor(log, { classes, ...fields }))
    settle()
  }
  function order(word: 'approve' | 'hold' | 'resume' | 'rollBack', version: number) {
    expect(findOperatorCommandBlocker(peer.state, word, version)).toBeUndefined()
    peer.input({ fact: 'operator', word, version })
    settle()
  }
  function restart() {
    peer.kill()
    peer.boot()
    settle()
  }
  const runs = () => peer.disk.journal.flatMap(each => (each.type === 'running' ? each.version : []))
  peer.boot()
  release()
  return { simulation, peer, settle, release, order, restart, runs }
}

it.for<[string, NonNullable<SimulationOptions['faults']>]>([
  ['introduction', failsToLoad(2)],
  ['rehearsal', { rehearseState: plan => (plan.object.version === 2 ? { cause: 'no', transient: false } : undefined) }],
  ['switch', { switch: plan => (plan.object.version === 2 ? { cause: 'no', stage: 'transforming' } : undefined) }]
])('skips a program whose %s has failed, and keeps announcing the failure', ([, faults]) => {
  const { peer, release, runs } = start({ faults }, asProgram)
  release()
  const failure = phaseOf(peer, 2)
  release()
  expect([runs(), peer.isCommittedAt(3), findAnnouncedPhase(peer.announced!, 2)]).toEqual([[3], true, failure])
})

it('skips a class whose trial has failed, and answers the callers of that version', () => {
  const { peer, release, runs } = start()
  release({ stableMs: 3_600_000 })
  while (phaseOf(peer, 2) === 'trial') crashHost(peer)
  release({ retirement: { quietMs: 3_600_000 } })
  expect([runs(), buildRoutingTable(peer.state).entries[1]?.state]).toEqual([[2, 1, 3], 'served'])
})

it('skips several failures, and the versions of other classes between them', () => {
  const { release, runs } = start({ faults: failsToLoad(2, 4) })
  for (const fields of [{}, { classes: [] }, {}, {}]) release({}, fields)
  expect(runs()).toEqual([5])
})

it.for<[string, Partial<ClassUpgrade>, Partial<ClassUpgrade>, Partial<ClassUpgrade>]>([
  ['a contract change', {}, { compatible: false }, {}],
  ['a transform', {}, { transform: 'whole', back: 'copy' }, {}],
  ['a new name', {}, { newClass: 'Other' }, { oldClass: 'Other', newClass: 'Other' }],
  ['new simulation objects', {}, { simulations: [{ version: 1 }] }, {}],
  ["the start of a program's transform", asProgram, {}, { transform: 'whole', back: 'copy' }],
  ['a replicated program', { ...asProgram, program: { ...program, replicated: true } }, {}, {}]
])('does not skip %s', ([, kind, second, third]) => {
  const { peer, release, runs } = start({ faults: failsToLoad(2) }, kind)
  release(second)
  release(third)
  expect(runs()).toEqual([])
  expect(findOperatorCommandBlocker(peer.state, 'approve', 3)).toContain('it waits for version 2')
})

it('runs a missing step only with the files of a version that it does not skip', () => {
  const { peer, release, runs } = start({ faults: failsToLoad(2) }, asProgram)
  release({}, stepsOf(['a']))
  release({}, stepsOf(['b'], { gone: ['a'] }))
  expect(runs()).toEqual([])
  const missing = new Set<string>()
  peer.killAt = (_, effect) => {
    const steps = effect.effect === 'switchHost' ? effect.plan.steps : []
    for (const { name, version } of steps.flatMap(each => each.missing ?? [])) missing.add(`${name} of ${version}`)
    return false
  }
  release({}, stepsOf(['a', 'b']))
  expect([runs(), [...missing]]).toEqual([[4], ['a of 4', 'b of 4']])
})

it('skips a version that does not read its data', () => {
  const { release, runs } = start({}, asProgram)
  for (const fields of [stepsOf(['a']), stepsOf([]), stepsOf([], { accepted: ['a'] })]) release({}, fields)
  expect(runs()).toEqual([2, 4])
})

it.for(['holds it', 'is asked', 'has an inconclusive result'])(
  'skips only after an approval if the operator %s',
  how => {
    const untested = ({ state }: Simulation['peers'][number]) =>
      how === 'has an inconclusive result' && state.versions.get(2)?.phase === 'waiting'
        ? ({
            doubt: 'bothFail',
            unrehearsed: { check: 'rehearsalUndecided', subject: '', result: 'no start' }
          } as const)
        : undefined
    const { peer, release, order, runs } = start({ faults: { untested } }, asProgram)
    if (how === 'holds it') peer.input({ fact: 'operator', word: 'hold', version: 2 })
    if (how === 'is asked') peer.input({ fact: 'policy', unset: [], set: { ask: true } })
    release()
    release({ retirement: { quietMs: 3_600_000 } })
    expect(runs()).toEqual([])
    order('approve', 3)
    expect([runs(), peer.isCommittedAt(3), findAnnouncedPhase(peer.announced!, 2)]).toEqual([[3], true, 'halted'])
  }
)

it('ends a skip that has not begun at a halt, and tries the version again after a resume', () => {
  let bad = 2
  const { peer, release, order, runs } = start({ faults: { rehearse: v => failsToLoad(bad).rehearse(v) } })
  release()
  peer.input({ fact: 'policy', unset: [], set: { highestVersion: 2 } })
  release()
  expect(phaseOf(peer, 2)).toBe('superseded')
  peer.input({ fact: 'halt', version: 2, unload: false, reason: 'bad' })
  expect(phaseOf(peer, 2)).toBe('introduceFailed')
  peer.input({ fact: 'resume', version: 2, order: 'first' })
  release()
  bad = 0
  order('resume', 2)
  expect(runs()).toEqual([2])
})

it('reports another wait for a version when the skip for it ends', () => {
  const { peer, release } = start({ faults: failsToLoad(2), asksOperators: true })
  release()
  release({ schedule: { strategy: { type: 'manual' }, deadline: '2100-01-01T00:00:00.000Z', deadlineSpreadMs: 0 } })
  expect(peer.waitOf(3)).toMatchObject({ code: 'strategy', kind: 'approval' })
  peer.input({ fact: 'halt', version: 2, unload: false, reason: 'bad' })
  expect(peer.waitOf(3)).toEqual({ code: 'earlier', reason: expect.stringContaining('blocked by version 2') as string })
  peer.input({ fact: 'halt', version: 3, unload: false, reason: 'worse' })
  expect(peer.reasonOf(3)).toContain('version 3 is halted: worse')
})

it.for([false, true])('rolls back to the snapshot of its own start after restarts (channels: %s)', hasChannels => {
  const { peer, release, order, restart } = start({ faults: failsToLoad(2), compact: true }, asProgram)
  const after = (stable: number) => (hasChannels ? { channels: { stable } } : {})
  release({}, after(1))
  release({ stableMs: 3_600_000 }, after(2))
  restart()
  restart()
  expect(peer.state.host.plan).toMatchObject({ skips: true, rollback: { by: 'copy', to: 1 } })
  expect(findAnnouncedPhase(peer.announced!, 2)).toBe('introduceFailed')
  order('rollBack', 3)
  expect([peer.state.running, phaseOf(peer, 2)]).toEqual([1, 'introduceFailed'])
})

it('takes a repair of both versions, and marks the failure as excused after a resume', () => {
  const { simulation, peer, release, runs } = start({ faults: failsToLoad(2) })
  release()
  release()
  peer.input({ fact: 'resume', version: 2, order: 'first' })
  expect(peer.announced?.pastFailures).toMatchObject([{ version: 2, isExcused: true }])
  simulation.publish(repairDescriptor(peer.state.log, 2, () => asPatch))
  simulation.run(() => peer.isCommittedAt(4))
  expect(runs()).toEqual([3, 4])
})

it('finishes a skip, wherever the peer is killed', () => {
  for (let moment = 0, left = -1; left < 0; moment++) {
    const { simulation, peer, release, runs } = start({ faults: failsToLoad(2) }, asProgram)
    release()
    left = moment
    peer.killAt = () => {
      if (left-- !== 0) return false
      simulation.rebootLater(peer, 100)
      return true
    }
    release()
    simulation.run(() => peer.isCommittedAt(3))
    expect([runs(), peer.state.damage]).toEqual([[3], undefined])
  }
})

it('begins no skip while an update of Instar is on trial', () => {
  const { peer, release } = start({ faults: failsToLoad(2) })
  release()
  peer.state.update.launch = { bundles: [], trial: { version: 9, previous: '0.3.0' } }
  const third = descriptor(peer.state.log, { classes: [classUpgrade(3, asPatch)] })
  peer.input({ fact: 'versionTrusted', descriptor: third })
  expect(JSON.stringify(peer.disk.journal)).not.toContain('skippedFor')
})
