import { describe, expect, it } from 'vitest'
import { type ClassUpgrade, createFailureReason, fullTextOf } from '@instar/formats'
import { buildCompactedJournal, type CallStats, type Effect, type EffectOutcome } from '../src/index.js'
import { findHealthWait } from '../src/gates/health-gate.js'
import { certifiedAdmission, createAnnouncement, receiveAnnouncement } from './claims.js'
import { classUpgrade, createVersionLog, repairDescriptor } from '../../formats/test/descriptors.js'
import { crashHost, phaseOf, simulateOnePeer } from './one-peer.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const none: CallStats = { calls: 0, errors: 0 }
const usual: CallStats = { calls: 1000, errors: 0 }
const bad: CallStats = { calls: 90, errors: 27 }

function reportCalls(peer: SimulatedPeer, figures: CallStats, before: CallStats | null = usual): void {
  const { running, versions } = peer.state
  const round = versions.get(running)?.trial?.round ?? 0
  const answered = figures.calls - figures.errors
  peer.input({ fact: 'health', version: running, round, figures, answered, ...(before && { before }) })
}

function onTrial(over: Partial<ClassUpgrade> = {}, compact = false): [Simulation, SimulatedPeer] {
  const [simulation, peer] = simulateOnePeer(2, () => ({ back: 'copy', ...over }), false, compact)
  simulation.run(() => phaseOf(peer, 2) === 'trial')
  return [simulation, peer]
}

function restart(peer: SimulatedPeer): void {
  peer.kill()
  peer.boot()
}

function later(simulation: Simulation, ms: number): void {
  const until = simulation.nowMs + ms
  simulation.run(() => simulation.nowMs >= until, ms * 2 + 60_000)
}

describe('a version that fails on trial', () => {
  it('rolls back, announces why, and is not tried again after a restart (§1)', () => {
    const [simulation, peer] = onTrial()
    reportCalls(peer, bad)
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
    // The peer stops accepting calls to the version at once, so that callers cannot write data that would be lost (R22). The version's code
    // stays loaded until the next host process starts.
    expect(peer.served()).toEqual([1, 1])
    const [announced] = peer.announced!.versions
    expect(announced).toMatchObject({
      version: 2,
      phase: 'rolledBack',
      reason: expect.stringMatching(/^30 % of its calls failed/) as string
    })
    restart(peer)
    later(simulation, 100_000)
    const progress = peer.state.versions.get(2)!
    expect([peer.state.running, progress.phase]).toEqual([1, 'rolledBack'])
    const now = { wallMs: simulation.wallMs(), monoMs: simulation.nowMs }
    expect(fullTextOf(findHealthWait(peer.state, 2, now)?.reason)).toMatch(/failed here \(rolled back\): 30 %/)
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    simulation.run(() => peer.isSettledAt(2))
  })

  it('is put on hold if its policy says so, until the operator approves it, rolls it back, or resumes it', () => {
    const hold: Partial<ClassUpgrade> = { health: { onFailure: 'hold' } }
    const words = { approve: 'committed', rollBack: 'rolledBack', resume: 'committed' } as const
    for (const [word, end] of Object.entries(words)) {
      const [simulation, peer] = onTrial(hold)
      reportCalls(peer, bad)
      later(simulation, 50_000)
      restart(peer)
      later(simulation, 50_000)
      expect([phaseOf(peer, 2), peer.state.announcedWithOutput!.versions[0]?.reason]).toEqual([
        'trial',
        expect.stringMatching(/^it is held on trial because it failed: 30 %/)
      ])
      peer.input({ fact: 'operator', word: word as keyof typeof words, version: 2 })
      if (word === 'resume') reportCalls(peer, { ...usual, calls: 200 })
      simulation.run(() => phaseOf(peer, 2) === end)
    }
  })

  it('is put on hold if the old version cannot read what it has written, until the operator decides (§8)', () => {
    const cause = 'version 2 has written the entry "sum", which version 1 cannot read: no number'
    const patch = { compatible: true, future: undefined, past: undefined, transform: 'none', back: 'exact' } as const
    const [simulation, peer] = onTrial(patch)
    const plan = peer.state.host.plan!.plan
    peer.input({
      fact: 'unreadable',
      plan: plan - 1,
      cause: createFailureReason('unreadable', 'a report of an earlier host')
    })
    peer.input({ fact: 'unreadable', plan, cause: createFailureReason('unreadable', cause) })
    reportCalls(peer, bad)
    later(simulation, 50_000)
    restart(peer)
    later(simulation, 50_000)
    const reason = (): string | undefined => peer.state.announcedWithOutput!.versions[0]?.reason
    expect([phaseOf(peer, 2), reason()]).toEqual(['trial', expect.stringMatching(/; it is held.*30 %/)])
    expect(reason()).toContain(`it does not roll back by itself: ${cause}`)
    peer.input({ fact: 'operator', word: 'rollBack', version: 2 })
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
  })

  it.each(['an approval', 'a repair'])('is held if its author provided no rollback, until %s ends the trial', end => {
    const [simulation, peer] = onTrial({ back: 'none' })
    reportCalls(peer, bad)
    later(simulation, 50_000)
    restart(peer)
    later(simulation, 7_200_000)
    expect(peer.announced).toMatchObject({ floor: 1, versions: [{ phase: 'trial' }] })
    expect(peer.reasonOf(2)).toMatch(/held.*30 %.*cannot be rolled back/)
    if (end === 'a repair') peer.learn(repairDescriptor(peer.state.log, 1), 0)
    else peer.input({ fact: 'operator', word: 'approve', version: 2 })
    simulation.run(() => peer.isCommittedAt(end === 'a repair' ? 3 : 2))
  })

  it('is compared with the call statistics from before the switch, even after a restart', () => {
    const [simulation, peer] = onTrial({ stableMs: 60_000 })
    reportCalls(peer, none)
    restart(peer)
    reportCalls(peer, bad, null)
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
  })

  it('is not committed as idle after a restart if its few calls had failed', () => {
    const [simulation, peer] = onTrial({ stableMs: 60_000 })
    reportCalls(peer, { calls: 8, errors: 8 })
    restart(peer)
    reportCalls(peer, none, null)
    later(simulation, 500_000)
    expect(phaseOf(peer, 2)).toBe('trial')
    reportCalls(peer, usual, null)
    simulation.run(() => phaseOf(peer, 2) === 'committed')
  })

  it('is compared with an error rate of zero if the call statistics from before the switch are lost', () => {
    const [simulation, peer] = onTrial()
    reportCalls(peer, bad, null)
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
  })

  it('ignores call statistics of an earlier trial, and of a version that is not on trial', () => {
    const [simulation, peer] = onTrial()
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    peer.input({ fact: 'health', version: 2, round: 0, figures: bad, answered: 63, before: usual })
    peer.input({ fact: 'health', version: 1, round: 1, figures: bad, answered: 63, before: usual })
    simulation.run(() => phaseOf(peer, 2) === 'committed')
  })
})

describe('the number and duration of trials', () => {
  it('a failed trial is tried again only after a resume, even across restarts', () => {
    const [simulation, peer] = onTrial({})
    reportCalls(peer, bad)
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
    peer.disk.journal = [...buildCompactedJournal(peer.state, peer.now)]
    restart(peer)
    later(simulation, 1_000_000)
    expect(phaseOf(peer, 2)).toBe('rolledBack')
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    simulation.run(() => phaseOf(peer, 2) === 'trial')
  })

  it('a trial without calls is committed after its idle time', () => {
    const [simulation, peer] = onTrial({ health: { idleCommitMs: 30_000 } })
    const begunMs = simulation.nowMs
    simulation.run(() => phaseOf(peer, 2) === 'committed')
    expect(simulation.nowMs - begunMs).toBeGreaterThanOrEqual(30_000)
    const [called, other] = onTrial({ health: { idleCommitMs: 30_000 } })
    const calledMs = called.nowMs
    reportCalls(other, { ...usual, calls: 20 })
    called.run(() => phaseOf(other, 2) === 'committed')
    expect(called.nowMs - calledMs).toBeLessThan(30_000)
  })

  describe.each([
    ['forward', 1],
    ['back', -1]
  ])('a clock that jumps a day %s and a restart', (_, sign) => {
    const dayMs = 86_400_000
    const jump = (simulation: Simulation, peer: SimulatedPeer): void => {
      simulation.wallJumpMs += sign * dayMs
      // Restart twice: the first start may compact the journal, and the second start must be able to read the compacted journal.
      restart(peer)
      restart(peer)
    }

    it.each([false, true])('commit an idle trial neither early nor late (compacted: %s)', compact => {
      const idleCommitMs = 3_600_000
      const [simulation, peer] = onTrial({ health: { idleCommitMs } }, compact)
      const begunMs = simulation.nowMs
      later(simulation, idleCommitMs / 2)
      jump(simulation, peer)
      simulation.run(() => phaseOf(peer, 2) === 'committed', 2 * idleCommitMs)
      const tookMs = simulation.nowMs - begunMs
      // The peer records the trial's duration only periodically, so a restart can lose up to a sixteenth of `idleCommitMs`.
      expect(tookMs).toBeGreaterThanOrEqual(idleCommitMs)
      expect(tookMs).toBeLessThan(idleCommitMs * (1 + 1 / 16) + 60_000)
    })

    it('do not let a trial time out early', () => {
      const [simulation, peer] = onTrial({ health: { idleCommitMs: 9 * dayMs, timeoutMs: 3_600_000 } })
      jump(simulation, peer)
      later(simulation, 3_000_000)
      expect(phaseOf(peer, 2)).toBe('trial')
      later(simulation, 1_000_000)
      expect(phaseOf(peer, 2)).toBe('rolledBack')
    })
  })

  it('a trial that an operator resumed starts its idle time again, even after a restart', () => {
    const [simulation, peer] = onTrial({ health: { idleCommitMs: 3_600_000 } })
    later(simulation, 3_000_000)
    peer.input({ fact: 'operator', word: 'resume', version: 2 })
    restart(peer)
    later(simulation, 3_000_000)
    expect(phaseOf(peer, 2)).toBe('trial')
  })

  it('a trial that is not committed in time goes back, unless only expired trust delays the commit', () => {
    const health = { idleCommitMs: 100_000, timeoutMs: 30_000 }
    const [simulation, peer] = onTrial({ health })
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
    expect(peer.state.announcedWithOutput!.versions[0]?.reason).toMatch(
      /could not be committed within 30 s .*limitFactor.*: not committed yet: fewer than 20 calls/
    )
    const [stale, other] = onTrial({ health })
    reportCalls(other, { ...usual, calls: 20 })
    other.input({ fact: 'freshUntil', untilMs: 0 })
    later(stale, 100_000)
    expect(phaseOf(other, 2)).toBe('trial')
    other.input({ fact: 'freshUntil', untilMs: Number.MAX_SAFE_INTEGER })
    expect(phaseOf(other, 2)).toBe('committed')
  })
})

it.each([
  [0, 'rolledBack'],
  [3, 'committed']
])('after %i crashes of the previous version, a trial that crashes before and after a restart is %s', (times, end) => {
  const [simulation, peer] = simulateOnePeer(2, () => ({ back: 'copy', stableMs: 60_000 }), true, true)
  simulation.run(() => phaseOf(peer, 2) === 'waiting')
  for (let time = 0; time < times; time++) crashHost(peer, 1)
  peer.input({ fact: 'operator', word: 'resume' })
  simulation.run(() => phaseOf(peer, 2) === 'trial')
  crashHost(peer, 2)
  restart(peer)
  restart(peer)
  crashHost(peer, 2)
  later(simulation, 120_000)
  expect(phaseOf(peer, 2)).toBe(end)
})

it('a version on trial rolls back if it is killed at every start, as when it needs too much memory', () => {
  let isKilled = false
  const killed = { cause: 'SIGKILL', stage: 'opened', restored: false, wasKilled: true } as const
  const simulation = new Simulation({
    peers: 1,
    seed: 1,
    faults: { switch: plan => (isKilled && plan.object.version === 2 ? killed : undefined) }
  })
  const peer = simulation.peers[0]!
  peer.boot()
  for (const { descriptor } of createVersionLog(2, version => ({ classes: [classUpgrade(version, { back: 'copy' })] })))
    simulation.publish(descriptor)
  simulation.run(() => phaseOf(peer, 2) === 'trial')
  isKilled = true
  crashHost(peer, 2)
  simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
  expect(peer.state.announcedWithOutput!.versions[0]?.reason).toBe('it does not start: SIGKILL')
})

it('failures at other peers delay the commit, but never roll a trial back', () => {
  const [simulation, peer] = onTrial({ health: { timeoutMs: 30_000 } })
  for (const name of ['first', 'second'])
    receiveAnnouncement(peer, createAnnouncement(peer, name, 2, 'rolledBack'), certifiedAdmission)
  later(simulation, 120_000)
  expect(phaseOf(peer, 2)).toBe('trial')
  peer.input({ fact: 'operator', word: 'approve', version: 2 })
  expect(phaseOf(peer, 2)).toBe('committed')
})

describe('the outgoing calls of a version', () => {
  function reportOutgoing(peer: SimulatedPeer, figures: CallStats, before?: CallStats): void {
    const outgoing = { figures, before, lastError: { receiver: 'peer-12345678', method: 'keep', code: 'InvalidInput' } }
    peer.input({ fact: 'health', version: 2, round: 0, figures: usual, answered: 1000, before: usual, outgoing })
  }

  it('fail its trial although it answers all calls, and the reason names receiver and method', () => {
    const [simulation, peer] = onTrial()
    reportOutgoing(peer, bad, usual)
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
    expect(peer.state.announcedWithOutput!.versions[0]?.reason).toBe(
      '30 % of its outgoing calls failed (27 of 90; before: 0 %), last in keep at …12345678 with InvalidInput'
    )
  })

  it.each([false, true])('keep their own baseline across a restart (compacted journal: %s)', compact => {
    const [simulation, peer] = onTrial({ stableMs: 60_000 }, compact)
    reportOutgoing(peer, none, bad)
    restart(peer)
    reportOutgoing(peer, bad)
    simulation.run(() => phaseOf(peer, 2) === 'committed')
  })

  it('prolong its trial across a restart if a few have failed', () => {
    const [simulation, peer] = onTrial({ stableMs: 60_000 })
    reportOutgoing(peer, { calls: 8, errors: 8 })
    restart(peer)
    reportOutgoing(peer, none)
    later(simulation, 400_000)
    expect(peer.reasonOf(2)).toContain('outgoing calls have failed, but too few')
    reportOutgoing(peer, usual)
    expect(phaseOf(peer, 2)).toBe('committed')
  })

  it('make the peer unload its simulation object', () => {
    const [simulation, peer] = simulateOnePeer(2, undefined, true)
    simulation.run(() => phaseOf(peer, 2) === 'waiting')
    reportOutgoing(peer, bad, usual)
    expect(phaseOf(peer, 2)).toBe('introduceFailed')
  })
})

describe('the same judge unloads a simulation object', () => {
  it('whose calls fail', () => {
    const [simulation, peer] = simulateOnePeer(2, undefined, true)
    simulation.run(() => phaseOf(peer, 2) === 'waiting')
    peer.input({ fact: 'health', version: 2, round: 0, figures: bad, answered: 63, before: usual })
    expect([phaseOf(peer, 2), peer.served()]).toEqual(['introduceFailed', [1, 1]])
  })

  it('that misses three probes', () => {
    const missed = {
      of: 'probe',
      ok: false,
      code: 'OutOfContract',
      cause: createFailureReason('probe', 'it threw')
    } as const
    const simulation = new Simulation({
      peers: 1,
      seed: 1,
      probe: (_, { version }) => (version === 2 ? missed : undefined)
    })
    const peer = simulation.peers[0]!
    const probed = { probationMs: 6000, health: { probe: { method: 'size' } } }
    peer.boot()
    for (const { descriptor } of createVersionLog(2, version => ({ classes: [classUpgrade(version, probed)] })))
      simulation.publish(descriptor)
    simulation.run(() => phaseOf(peer, 2) === 'introduceFailed')
    expect(peer.state.announcedWithOutput!.versions[0]?.reason).toBe('it missed 3 probes of size in a row: it threw')
  })
})

describe('a probe', () => {
  const missed: EffectOutcome = {
    of: 'probe',
    ok: false,
    code: 'OutOfContract',
    cause: createFailureReason('probe', 'it threw')
  }
  const probed = (version: number): Partial<ClassUpgrade> =>
    version === 1 ? {} : { back: 'copy', probationMs: 0, health: { probe: { method: 'size', everyMs: 500 } } }
  type Answer = (probe: Extract<Effect, { effect: 'probe' }>) => Extract<EffectOutcome, { of: 'probe' }> | undefined

  function world(answer: Answer): [Simulation, SimulatedPeer, number[]] {
    const asked: number[] = []
    const probe = (_: SimulatedPeer, effect: Extract<Effect, { effect: 'probe' }>) => {
      asked.push(effect.version)
      return answer(effect)
    }
    const simulation = new Simulation({ peers: 1, seed: 1, probe })
    const peer = simulation.peers[0]!
    peer.boot()
    peer.input({ fact: 'operator', word: 'hold' })
    for (const { descriptor } of createVersionLog(2, version => ({
      classes: [classUpgrade(version, probed(version))]
    })))
      simulation.publish(descriptor)
    simulation.run(() => phaseOf(peer, 2) === 'waiting' && asked.length > 1)
    peer.input({ fact: 'operator', word: 'resume' })
    return [simulation, peer, asked]
  }

  it('that is missed three times in a row makes the peer roll back, even without calls', () => {
    const [simulation, peer, asked] = world(({ version }) => (version === 2 ? missed : undefined))
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
    expect(asked.filter(version => version === 2)).toHaveLength(3)
    expect(peer.state.announcedWithOutput!.versions[0]?.reason).toBe('it missed 3 probes of size in a row: it threw')
  })

  it('that the previous version also missed is ignored', () => {
    const [simulation, peer] = world(() => missed)
    simulation.run(() => phaseOf(peer, 2) === 'committed')
  })

  it.each([
    [0, 5],
    [2000, 5],
    [0, 1000]
  ])(
    'that fails in both versions is ignored by a peer that upgrades at once (probation: %i ms, probe: %i ms)',
    (probationMs, probeMs) => {
      const simulation = new Simulation({ peers: 1, seed: 1, probe: () => missed, probeMs })
      const peer = simulation.peers[0]!
      peer.boot()
      const health = { probe: { method: 'size' } }
      const classes = (version: number) => [
        classUpgrade(version, version === 1 ? {} : { back: 'copy', probationMs, health })
      ]
      for (const { descriptor } of createVersionLog(2, version => ({ classes: classes(version) }))) {
        simulation.publish(descriptor)
        simulation.run(() => peer.state.host.status === 'up')
      }
      simulation.run(() => /committed|rolledBack/.test(phaseOf(peer, 2) ?? ''))
      expect(phaseOf(peer, 2)).toBe('committed')
    }
  )

  it('that a trial ignores is also ignored in the trial of its repair', () => {
    const simulation = new Simulation({ peers: 1, seed: 1, probe: () => missed })
    const peer = simulation.peers[0]!
    peer.boot()
    const all = createVersionLog(3, version => ({
      classes: [classUpgrade(version, { ...probed(version), ...(version === 2 && { stableMs: 3_600_000 }) })],
      supersedes: version === 3 ? [2] : []
    }))
    for (const [index, { descriptor }] of all.entries()) {
      simulation.publish(descriptor)
      simulation.run(() => peer.state.running === index + 1 && peer.state.host.status === 'up')
    }
    simulation.run(() => /committed|rolledBack/.test(phaseOf(peer, 3) ?? ''))
    expect(phaseOf(peer, 3)).toBe('committed')
  })

  it('that the previous version does not support still applies to the new version', () => {
    const unknown: EffectOutcome = {
      of: 'probe',
      ok: false,
      code: 'UnknownMethod',
      cause: createFailureReason('probe', 'no such method')
    }
    const [simulation, peer] = world(({ version }) => (version === 2 ? missed : unknown))
    simulation.run(() => phaseOf(peer, 2) === 'rolledBack')
    expect(peer.state.running).toBe(1)
  })

  it('that finds no running host does not count as missed', () => {
    const down: EffectOutcome = {
      of: 'probe',
      ok: false,
      code: 'Upgrading',
      cause: createFailureReason('probe', 'no host process accepts calls now')
    }
    let times = 0
    const [simulation, peer] = world(({ version }) => (version === 2 && ++times < 9 ? down : undefined))
    simulation.run(() => phaseOf(peer, 2) === 'committed')
    expect(times).toBeGreaterThanOrEqual(9)
  })
})

describe('the health gate of other peers', () => {
  it('closes after two peers rolled back, or after more if the descriptor says so (§1)', () => {
    for (const [abortPercent, isOpen] of [
      [20, false],
      [80, true]
    ] as const) {
      const simulation = new Simulation({ peers: 4, seed: 3 })
      const [first, ...others] = simulation.peers
      first!.boot()
      const log = createVersionLog(2, version => ({
        classes: [
          classUpgrade(version, version === 1 ? {} : { back: 'copy', stableMs: 60_000, health: { abortPercent } })
        ]
      }))
      simulation.publish(log[0]!.descriptor)
      simulation.run(() => first!.state.running === 1 && first!.state.host.status === 'up')
      for (const peer of others) peer.boot()
      simulation.run(() => others.every(peer => peer.state.host.status === 'up'))
      for (const peer of others.slice(1)) peer.input({ fact: 'operator', word: 'hold' })
      simulation.publish(log[1]!.descriptor)
      simulation.run(() => [first!, others[0]!].every(peer => phaseOf(peer, 2) === 'trial'))
      for (const peer of [first!, others[0]!]) reportCalls(peer, bad)
      simulation.run(() => [first!, others[0]!].every(peer => phaseOf(peer, 2) === 'rolledBack'))
      later(simulation, 5000)
      const last = others.at(-1)!
      const now = { wallMs: simulation.wallMs(), monoMs: simulation.nowMs }
      expect(findHealthWait(last.state, 2, now) === undefined).toBe(isOpen)
      if (isOpen) continue
      last.input({ fact: 'operator', word: 'resume' })
      later(simulation, 30_000)
      expect(phaseOf(last, 2)).toBe('waiting')
      last.input({ fact: 'operator', word: 'resume', version: 2 })
      simulation.run(() => phaseOf(last, 2) === 'trial')
    }
  })
})
