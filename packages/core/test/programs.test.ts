import { describe, expect, it } from 'vitest'
import {
  createFailureReason,
  defaultTiming,
  encodeDescriptor,
  listProgramProcesses,
  parseDescriptor,
  sha256Hex,
  validateProgram,
  type ClassUpgrade,
  type PeerConfig,
  type Program
} from '@instar/formats'
import { findUnrunnableVersion } from '../src/index.js'
import { classUpgrade, createVersionLog, descriptor, repairDescriptor } from '../../formats/test/descriptors.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const filesOf = (version: number, platform: string): string => sha256Hex(`${version} ${platform}`)
const onArm = { programs: { platform: 'linux-arm64' } }

function program(version: number, platforms = ['linux-arm64', 'linux-x64']): ClassUpgrade {
  const files = Object.fromEntries(platforms.map(platform => [platform, filesOf(version, platform)]))
  return classUpgrade(version, {
    state: 'directory',
    transform: 'none',
    program: { files, run: ['./serve'], ready: '/', config: [] }
  })
}

/** Starts a peer, publishes one version for each class upgrade, and lets a simulated minute pass. */
function peerWith(config: () => Partial<PeerConfig>, ...upgrades: ClassUpgrade[]): SimulatedPeer {
  const simulation = new Simulation({ peers: 1, seed: 1, config, asksOperators: true })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const entry of createVersionLog(upgrades.length, version => ({ classes: [upgrades[version - 1]!] })))
    simulation.publish(entry.descriptor)
  passMinute(peer)
  return peer
}

function passMinute({ simulation }: SimulatedPeer): void {
  const untilMs = simulation.wallMs() + 60_000
  simulation.run(() => simulation.wallMs() >= untilMs)
}

function restart(peer: SimulatedPeer): void {
  peer.kill()
  peer.boot()
  passMinute(peer)
}

it.for([
  ['fails a version that misses it', { replicated: false, unreadyFrom: 2, phase: 'rolledBack' }],
  ['is ignored if the old version missed it too', { replicated: false, unreadyFrom: 1, phase: 'committed' }],
  ['is no probe for a replicated program', { replicated: true, unreadyFrom: 2, phase: 'committed' }]
] as const)('on trial, the `ready` check %s', ([, { replicated, unreadyFrom, phase }]) => {
  const missed = { of: 'probe', ok: false, code: 'Failed', cause: createFailureReason('probe', 'no answer') } as const
  const simulation = new Simulation({
    peers: 1,
    seed: 1,
    config: () => onArm,
    probe: (_, { version }) => (version >= unreadyFrom ? missed : undefined)
  })
  const peer = simulation.peers[0]!
  peer.boot()
  const upgradeTo = (version: number) => ({
    ...program(version),
    back: version === 1 || replicated ? ('none' as const) : ('copy' as const),
    program: { ...program(version).program!, replicated }
  })
  for (const entry of createVersionLog(2, version => ({ classes: [upgradeTo(version)] })))
    simulation.publish(entry.descriptor)
  passMinute(peer)
  expect(peer.state.versions.get(2)?.phase).toBe(phase)
})

describe('a program with several processes', () => {
  const worker = { run: ['./work'] }
  const withDatabase = (version: number, platforms?: string[]): ClassUpgrade => {
    const db = { run: ['./db'], stopMs: 1000, files: program(10 + version, platforms).program!.files }
    return { ...program(version), program: { ...program(version).program!, after: ['db'], processes: { worker, db } } }
  }

  it('runs with the files of each process for this platform, and with the raised time limits', () => {
    const config = { ...onArm, timing: { ...defaultTiming, limitFactor: 2 } }
    const peer = peerWith(() => config, withDatabase(1))
    const processes = listProgramProcesses(peer.state.host.plan!.object.program!)
    expect(processes.map(({ name, bundle, stopMs }) => [name, bundle, stopMs])).toEqual([
      ['db', filesOf(11, 'linux-arm64'), 2000],
      ['main', filesOf(1, 'linux-arm64'), 20_000],
      ['worker', filesOf(1, 'linux-arm64'), 20_000]
    ])
    expect(peer.disk.bundles).toContain(filesOf(11, 'linux-arm64'))
    expect(peer.disk.bundles).not.toContain(filesOf(11, 'linux-x64'))
  })

  it('restarts a worker after ever longer pauses, but its server after a short one', () => {
    const peer = peerWith(() => ({ ...onArm, timing: defaultTiming }), withDatabase(1))
    const crash = (process: string): number => {
      const cause = createFailureReason('hostEnded', 'exit code 1', process)
      peer.input({ fact: 'hostExited', plan: peer.state.host.plan!.plan, cause, suspect: 1, crash: true })
      return peer.state.host.retryMonoMs - peer.now.monoMs
    }
    const pausesMs = ['worker', 'worker', 'worker', 'worker', 'main'].map(process => {
      const pauseMs = crash(process)
      peer.simulation.run(() => peer.state.host.status === 'up')
      return Math.round(pauseMs / 1000)
    })
    expect(pausesMs).toEqual([0, 1, 2, 4, 1])
    expect(crash('worker')).toBeGreaterThan(10_000)
    expect(crash('main')).toBeLessThan(1500)
    expect(peer.state.host.crashes).toBe(6)
  })

  it('is refused where one process has no files', () => {
    const peer = peerWith(() => onArm, withDatabase(1), withDatabase(2, ['linux-x64']))
    expect(findUnrunnableVersion(peer.state)?.words).toContain(
      'has files for linux-x64, but this machine is linux-arm64'
    )
  })

  const image = { digest: `sha256:${'0'.repeat(64)}` }
  it.for<[string, Partial<Program>]>([
    ['two processes have the name Main', { processes: { Main: worker } }],
    ['the process main starts after db, so declare', { after: ['db'] }],
    ['wait for each other', { after: ['a'], processes: { a: { ...worker, after: ['main'] } } }],
    ['the endpoint port belongs to a', { endpoints: { port: { kind: 'http', process: 'a' } } }],
    ['the process a runs once', { processes: { a: { ...worker, once: true, ready: ['true'] } } }],
    ['move its check /up', { processes: { a: { ...worker, ready: '/up' } } }],
    ['give it the files of that image', { processes: { a: { ...worker, image } } }],
    ['mounts media at /m', { image: { ...image, mounts: { '/d': { volume: 'data' }, '/m': { volume: 'media' } } } }],
    ['no platform has files', { processes: { a: { ...worker, files: { 'darwin-x64': '0'.repeat(64) } } } }]
  ])('is invalid if its error says: %s', ([words, settings]) => {
    expect(validateProgram({ ...program(1).program, ...settings })).toContain(words)
  })
})

describe('a peer that allows programs', () => {
  it('fetches and runs only the files of its own platform', () => {
    const peer = peerWith(() => onArm, program(1, ['any']), program(2, ['any', 'linux-arm64', 'linux-x64']))
    expect(peer.state.host.plan?.object.program?.bundle).toBe(filesOf(2, 'linux-arm64'))
    const modules = [program(1).bundle, program(2).bundle]
    expect(peer.disk.bundles).toEqual(new Set([...modules, filesOf(1, 'any'), filesOf(2, 'linux-arm64')]))
  })

  it('fetches the files of all platforms if it is an archive', () => {
    const peer = peerWith(() => ({ ...onArm, archive: true }), program(1), program(2))
    expect(peer.disk.bundles).toContain(filesOf(2, 'linux-x64'))
  })

  it('keeps its version and gives the reason if the next one lacks its platform', () => {
    const peer = peerWith(() => onArm, program(1), program(2, ['linux-x64']))
    expect(peer.state.host).toMatchObject({ status: 'up', plan: { object: { version: 1 } } })
    expect(peer.reasonOf(2)).toContain('files for linux-x64, but this machine is linux-arm64')
  })
})

describe('a peer that cannot run a program', () => {
  it('starts no host for a program until it is restarted with the permission', () => {
    let config = {}
    const peer = peerWith(() => config, program(1), program(2))
    expect(peer.state.host.plan).toBeUndefined()
    expect(findUnrunnableVersion(peer.state)?.words).toMatch(/^Version 1 cannot run here.*--allow-programs/)
    config = onArm
    restart(peer)
    expect(peer.isCommittedAt(2)).toBe(true)
  })

  it('does not upgrade to a program that it introduced on another platform', () => {
    let config: Partial<PeerConfig> = onArm
    const schedule = { ...program(2).schedule, strategy: { type: 'manual' as const } }
    const peer = peerWith(() => config, program(1, ['any']), { ...program(2), schedule })
    config = { programs: { platform: 'darwin-arm64' } }
    restart(peer)
    peer.input({ fact: 'operator', word: 'approve', version: 2 })
    passMinute(peer)
    expect(peer.state.host).toMatchObject({ status: 'up', plan: { object: { version: 1 } } })
    expect(peer.state.versions.get(2)?.phase).toBe('waiting')
    expect(findUnrunnableVersion(peer.state)?.version).toBe(2)
  })
})

it.each([
  [{ state: 'managed' }, 'must be a directory'],
  [{ past: 'shadowed' }, 'no shadows'],
  [{ transform: 'none', program: { ...program(2).program!, migrate: ['./up'] } }, 'has a migration'],
  [{ program: { ...program(2).program!, reverse: ['./down'] } }, 'has a reverse migration']
] satisfies [Partial<ClassUpgrade>, string][])(
  'a descriptor with a contradictory program is refused (%#)',
  (fields, flaw) => {
    const bytes = encodeDescriptor(descriptor(createVersionLog(1), { classes: [{ ...program(2), ...fields }] }))
    expect(parseDescriptor(bytes)).toMatchObject({ verdict: 'reject', detail: expect.stringContaining(flaw) as string })
  }
)

describe('a replicated program', () => {
  const member = (fields: Partial<ClassUpgrade>): ClassUpgrade => {
    const { future: _future, past: _past, ...plain } = program(2)
    return {
      ...plain,
      compatible: true,
      transform: 'none',
      program: { ...plain.program!, replicated: true },
      ...fields
    }
  }

  it('keeps its current files for a rollback, without a rehearsal on a copy', () => {
    const { state } = peerWith(() => onArm, program(1), member({ back: 'exact', stableMs: 3_600_000 }))
    expect(state.host.plan).toMatchObject({ object: { version: 2 }, rollback: { by: 'exact' } })
    expect(state.versions.get(2)?.rehearsal.passed).toBeUndefined()
  })

  it.each([
    [{ back: 'copy' }, 'never return to older files'],
    [{ back: 'transform', loses: 'nothing' }, 'never return to older files'],
    [{ back: 'none', transform: 'whole' }, 'remove the transform']
  ] as const)('is rejected in a descriptor with %j', (fields, words) => {
    const [, second] = createVersionLog(2, version => ({ classes: [version === 1 ? program(1) : member(fields)] }))
    expect(JSON.stringify(parseDescriptor(encodeDescriptor(second!.descriptor)))).toContain(words)
  })
})

describe('a revert to the snapshot', () => {
  /** Returns a peer that has committed version 2 and knows its revert, and the modes of the rollbacks that it starts. */
  function reverted(upgrade: Partial<ClassUpgrade>, hasSnapshot = true) {
    const peer = peerWith(() => onArm, program(1), { ...program(2), ...upgrade })
    const modes = new Set<string | undefined>()
    peer.killAt = (_, effect) => {
      if (effect.effect === 'switchHost' && effect.purpose === 'rollBack') modes.add(effect.plan.rollBack)
      return false
    }
    peer.input({ fact: 'oldStates', states: hasSnapshot ? peer.disk.old : [] })
    const whole = repairDescriptor(peer.state.log, 1, () => ({
      state: 'directory',
      transform: 'none',
      program: program(3).program
    }))
    peer.simulation.publish({ ...whole, classes: whole.classes.slice(1), withoutUpgradeFrom: [2], reverts: 'snapshot' })
    passMinute(peer)
    return { peer, modes }
  }
  const approval = { fact: 'operator', word: 'approve', version: 3 } as const

  it.each([
    { back: 'copy' },
    { back: 'transform', loses: 'nothing', program: { ...program(2).program!, reverse: ['./down'] } }
  ] satisfies Partial<ClassUpgrade>[])(
    'waits for the approval of its own version whatever the policy, and then survives a kill (%j)',
    upgrade => {
      const { peer, modes } = reverted(upgrade)
      peer.state.policy = { approve: true, goNow: true }
      peer.input({ ...approval, version: 2 })
      passMinute(peer)
      expect(peer.state.running).toBe(2)
      peer.input(approval)
      peer.simulation.run(() => modes.size > 0)
      restart(peer)
      expect([peer.isCommittedAt(3), ...modes]).toEqual([true, 'copy'])
    }
  )

  it('rescues a program that no longer starts, soon after its start timeout', () => {
    const { peer } = reverted({ back: 'copy' })
    const failure = { cause: 'it exits', stage: 'opened', restored: false, programFailed: true } as const
    const faults: Simulation['options']['faults'] = {
      switch: plan => (plan.object.version === 2 ? failure : undefined)
    }
    Object.assign(peer.simulation.options, { faults, timing: { retryMinMs: 1000, retryMaxMs: 300_000 } })
    restart(peer)
    const approvedMs = peer.simulation.wallMs()
    peer.input(approval)
    peer.simulation.run(() => peer.state.running !== 2)
    expect(peer.state.running).toBe(1)
    expect(peer.simulation.wallMs() - approvedMs).toBeLessThan(60_000)
  })

  it.each([
    ['has no snapshot', { back: 'copy' }, false],
    [
      'is a member of a cluster',
      { back: 'none', transform: 'none', program: { ...program(2).program!, replicated: true } },
      true
    ]
  ] as const)('does not disturb a program that %s', (_, upgrade, hasSnapshot) => {
    const { peer, modes } = reverted(upgrade, hasSnapshot)
    peer.input(approval)
    passMinute(peer)
    expect([peer.isCommittedAt(2), modes.size]).toEqual([true, 0])
  })
})
