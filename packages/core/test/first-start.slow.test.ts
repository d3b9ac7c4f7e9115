import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { createFailureReason, type ClassUpgrade, type HostPlan } from '@instar/formats'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulationOptions } from './simulation.js'

const image = { digest: `sha256:${'0'.repeat(64)}`, container: {} }
const program = { files: { any: 'a'.repeat(64) }, run: ['./serve'], config: [], image }
const first = classUpgrade(1, { state: 'directory', program })

/** Publishes version 2 of a container without a check. Its first start on the old data begins a migration, which a second start skips. */
function upgrade(over: Partial<ClassUpgrade> = {}, compact = true) {
  const world = {
    data: 'old',
    isMigrating: false,
    isInFirstStart: false,
    writesOutside: false,
    rollbacks: new Array<string>(),
    plan: undefined as HostPlan | undefined
  }
  const onServe: SimulationOptions['onServe'] = plan => {
    const isUpgrade = peer.state.host.switching?.purpose === 'upgrade' && plan.object.version === 2
    if (plan.object.version !== 2 || plan.configChanges !== world.plan?.configChanges) interrupt()
    world.plan = plan
    if (isUpgrade) Object.assign(world, { isInFirstStart: true, isMigrating: world.data === 'begun' })
    return isUpgrade ? { isMigrating: true, ...(world.writesOutside && { writesOutside: true }) } : undefined
  }
  const interrupt = (): void => void Object.assign(world, { isInFirstStart: false, isMigrating: false })
  const onSwitch = ({ rollBack, object }: HostPlan): undefined => {
    if (rollBack !== undefined) world.rollbacks.push(rollBack)
    if (rollBack !== undefined) world.data = rollBack === 'copy' ? 'old' : world.data.replace('begun', 'half')
    else if (object.version === 2 && world.data === 'old') world.data = 'begun'
  }
  const config = () => ({ programs: { platform: 'linux-x64' } })
  const simulation = new Simulation({
    peers: 1,
    seed: 1,
    config,
    compact,
    onServe,
    writesOutside: () => world.writesOutside,
    faults: { switch: onSwitch }
  })
  const peer = simulation.peers[0]!
  const patch = (version: number): ClassUpgrade => ({
    ...first,
    oldClass: first.newClass,
    bundle: classUpgrade(version).bundle,
    compatible: true,
    back: 'copy',
    stableMs: 1000,
    ...over
  })
  const repair = { supersedes: [2], classes: [1, 2].map(from => ({ ...patch(3), from })) }
  const log = createVersionLog(3, version => (version === 3 ? repair : { classes: [version === 1 ? first : patch(2)] }))
  peer.boot()
  for (const { descriptor } of log.slice(0, 2)) simulation.publish(descriptor)
  const pass = (ms = 30_000): string | undefined => {
    let isOver = false
    simulation.later(peer, ms, () => (isOver = true))
    simulation.run(() => isOver)
    return phaseOf(peer, 2)
  }
  return {
    world,
    peer,
    pass,
    until: (isMet: () => boolean) => simulation.run(isMet),
    repair: () => simulation.publish(log[2]!.descriptor),
    order: (word: 'approve' | 'rollBack' | 'resume') => peer.input({ fact: 'operator', word, version: 2 }),
    reason: () => peer.reasonOf(2),
    finish: (): void => {
      if (!world.isInFirstStart || peer.state.host.switching !== undefined) return
      if (world.isMigrating) world.data = 'whole'
      interrupt()
      peer.input({ fact: 'firstStartEnded', version: 2, outcome: 'finished' })
    },
    crash: (isBlamed: boolean): void => {
      const [{ plan, switching }, isFirstStart] = [peer.state.host, world.isInFirstStart]
      if (plan === undefined || switching !== undefined) return
      interrupt()
      const cause = createFailureReason('hostEnded', 'exit')
      peer.input({ fact: 'hostExited', plan: plan.plan, cause, isFirstStart, ...(isBlamed && { crash: true }) })
    },
    reboot: (): void => {
      interrupt()
      peer.kill()
      peer.boot()
    }
  }
}

function onTrial(over?: Partial<ClassUpgrade>, writesOutside = false) {
  const story = upgrade(over)
  story.world.writesOutside = writesOutside
  story.until(() => phaseOf(story.peer, 2) === 'trial')
  return story
}

describe('a kill inside a switch (R25)', () => {
  function killIn(phase: string, writesOutside: boolean, compact = true) {
    const story = upgrade({}, compact)
    story.world.writesOutside = writesOutside
    story.until(() => phaseOf(story.peer, 2) === phase)
    return story
  }

  it.for([true, false])('asks the operator if the steps can write kept data, with compaction %s', compact => {
    const { peer, pass, reboot, reason, order } = killIn('transforming', true, compact)
    reboot()
    expect([pass(), peer.state.host.status, reason()]).toEqual([
      'failed',
      'up',
      expect.stringContaining('repeats the steps')
    ])
    reboot()
    expect(pass()).toBe('failed')
    order('resume')
    expect(pass()).toBe('trial')
  })

  it('asks the operator if only such a step is killed', () => {
    const { peer, pass, reason } = killIn('transforming', true)
    const cause = createFailureReason('migration', 'SIGKILL')
    const outcome = {
      of: 'switchHost',
      ok: false,
      stage: 'transforming',
      restored: true,
      stateVersion: 1,
      wasKilled: true,
      cause
    } as const
    peer.input({ fact: 'done', id: peer.state.host.switching!.effect, outcome })
    expect([phaseOf(peer, 2), reason()]).toEqual(['failed', expect.stringMatching(/repeats the steps: SIGKILL/)])
    peer.kill()
    peer.boot()
    expect(pass()).toBe('failed')
  })

  it.for([
    ['transforming', false],
    ['preparing', true],
    ['draining', true]
  ] as const)('needs no person in the phase %s, if kept data is writable: %s', ([phase, writesOutside]) => {
    const { pass, reboot } = killIn(phase, writesOutside)
    reboot()
    expect(pass()).toBe('trial')
  })

  it('needs no person at the next attempt, if the kept data is no longer writable', () => {
    const { peer, world, until, pass, reboot, order } = killIn('transforming', true)
    reboot()
    world.writesOutside = false
    order('resume')
    until(() => phaseOf(peer, 2) === 'transforming')
    reboot()
    expect(pass()).toBe('trial')
  })
})

describe('a first start (R25)', () => {
  it('delays the commit and new values, and does not make the trial time out', () => {
    const { peer, world, pass, finish, reason } = onTrial({ health: { timeoutMs: 10_000 } })
    peer.input({ fact: 'configChanged' })
    expect([pass(), world.plan?.configChanges]).toEqual(['trial', undefined])
    expect(reason()).toContain('has no health check')
    finish()
    expect([pass(), world.plan?.configChanges, world.data]).toEqual(['committed', 1, 'whole'])
  })

  it('is not repeated after a reboot once it has finished', () => {
    const { world, pass, finish, reboot } = onTrial()
    finish()
    reboot()
    expect([pass(), world.rollbacks]).toEqual(['committed', []])
  })

  it.for(['copy', 'none'] as const)('returns to the snapshot after a reboot with --back %s, and retries', back => {
    const { world, pass, finish, reboot } = onTrial({ back })
    reboot()
    expect([pass(), world.rollbacks]).toEqual(['trial', ['copy']])
    finish()
    expect([pass(), world.data]).toEqual(['committed', 'whole'])
  })

  it('counts as interrupted if the reboot comes between the record of the state and the journal', () => {
    const { world, peer, until, pass, reboot } = upgrade()
    until(() => peer.disk.meta?.current === 2)
    reboot()
    expect([pass(), world.rollbacks]).toEqual(['trial', ['copy']])
  })

  it.for([
    ['trial', 'rolledBack'],
    ['transforming', 'failed']
  ])('fails the version after five reboots in the phase %s, until a resume', ([phase, failed]) => {
    const { peer, until, pass, reboot, reason, order } = upgrade()
    const interrupt = (): void => {
      until(() => phaseOf(peer, 2) === phase)
      reboot()
    }
    for (let i = 0; i < 5; i++) interrupt()
    expect([pass(), reason()]).toEqual([failed, expect.stringContaining('interrupted 5 times')])
    order('resume')
    interrupt()
    expect(pass()).toBe('trial')
  })

  it.for([
    ['approve', 'committed', []],
    ['rollBack', 'rolledBack', ['copy']],
    ['resume', 'trial', []]
  ] as const)(
    'asks the operator after a reboot with --back exact, and obeys the word %s',
    ([word, phase, rollbacks]) => {
      const { world, pass, reboot, reason, order } = onTrial({ back: 'exact' })
      reboot()
      expect([pass(), reason()]).toEqual(['trial', expect.stringContaining('returns to the snapshot')])
      reboot()
      order(word)
      expect([pass(), world.rollbacks]).toEqual([phase, rollbacks])
    }
  )

  describe.for(['copy', 'none'] as const)('with --back %s', back => {
    it.for(['data outside the snapshot', 'a stop of the peer'])('stays on its data, and asks because of %s', cause => {
      const { peer, world, pass, reboot, reason, order } = onTrial({ back }, cause === 'data outside the snapshot')
      if (!world.writesOutside) peer.input({ fact: 'firstStartEnded', version: 2, outcome: 'stopped' })
      reboot()
      expect([pass(), reason()]).toEqual(['trial', expect.stringContaining('it needs a person')])
      reboot()
      order('resume')
      expect(pass()).toBe('trial')
      order('approve')
      expect([pass(), world.rollbacks]).toEqual(['committed', []])
    })

    it('is not undone for a repair, which would repeat the steps on data outside the snapshot', () => {
      const { peer, world, pass, repair } = onTrial({ back }, true)
      repair()
      pass()
      expect([phaseOf(peer, 3), world.rollbacks]).toEqual(['committed', []])
    })
  })

  it('does not delay a halt, and an exact rollback makes the next attempt ask the operator', () => {
    const { world, pass, order, finish, reason } = onTrial({ back: 'exact' })
    order('rollBack')
    expect([pass(1000), world.rollbacks]).toEqual(['rolledBack', ['exact']])
    order('resume')
    pass()
    finish()
    expect([pass(), reason()]).toEqual(['trial', expect.stringContaining('it needs a person')])
  })

  it.for(['copy', 'none'] as const)('does not delay a repair with --back %s, which gets the unmigrated data', back => {
    const { peer, world, pass, repair } = onTrial({ back })
    peer.input({ fact: 'configChanged' })
    repair()
    pass()
    expect([phaseOf(peer, 3), world.data]).toEqual(['committed', 'old'])
  })

  it.for([
    [true, 'rolledBack'],
    [false, 'trial']
  ] as const)('is retried after a crash, unless the code is to blame: %s', ([isBlamed, phase]) => {
    const { world, pass, crash } = onTrial()
    crash(isBlamed)
    expect([pass(), world.rollbacks]).toEqual([phase, ['copy']])
  })

  it('commits no half-migrated data in any order of reboots, crashes, restarts, halts and resumes', async () => {
    const actions = fc.constantFrom('reboot', 'crash', 'kill', 'finish', 'restart', 'rollBack', 'resume')
    const steps = fc.array(fc.tuple(fc.oneof(fc.nat(100), fc.nat(20_000)), actions))
    const terms = fc.record({
      back: fc.constantFrom('copy', 'exact', 'none'),
      health: fc.constantFrom({}, { off: true })
    })
    const property = fc.property(terms, fc.boolean(), steps, (over, compact, all) => {
      const { peer, world, pass, until, ...act } = upgrade(over, compact)
      until(() => phaseOf(peer, 2) === 'preparing')
      for (const [ms, action] of all) {
        pass(ms)
        if (action === 'reboot' || action === 'finish') act[action]()
        else if (action === 'crash' || action === 'kill') act.crash(action === 'crash')
        else if (action === 'restart') peer.input({ fact: 'configChanged' })
        else act.order(action)
      }
      pass()
      act.finish()
      return pass() !== 'committed' || world.data === 'whole'
    })
    await fc.assert(property)
  })
})
