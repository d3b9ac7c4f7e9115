import { describe, expect, it } from 'vitest'
import { createFailureReason, errorToReason, fullTextOf, InstarError } from '@instar/formats'
import { buildRoutingTable } from '../src/index.js'
import { classUpgrade, createVersionLog } from '../../formats/test/descriptors.js'
import { phaseOf } from './one-peer.js'
import { Simulation, type SimulatedPeer, type SimulationOptions } from './simulation.js'

// No colon precedes the secret, and the other words imitate Instar's own.
const output = 'The migration of hunter2 failed; the rollback failed; it was halted'
const fails = { cause: output, transient: false }
const stage = 'opened'

function reportOn(fact: 'hostExited' | 'simulationFailed' | 'unreadable', phase: string, revision = 2) {
  return (peer: SimulatedPeer): void => {
    const { plan, status, switching } = peer.state.host
    if (phaseOf(peer, 2) !== phase || status !== 'up' || switching !== undefined) return
    peer.input({
      fact,
      plan: plan!.plan,
      revision,
      suspect: revision,
      crash: true,
      cause: createFailureReason('failed', output)
    })
  }
}

type Fault = Partial<SimulationOptions> & { readonly act?: (peer: SimulatedPeer) => void }

const faults: Record<string, Fault> = {
  'a test load': { faults: { rehearse: () => output } },
  'a rehearsal': { faults: { rehearseState: () => fails } },
  'a rehearsal that cannot run': { faults: { rehearseState: () => ({ ...fails, transient: true }) } },
  'an inconclusive rehearsal': {
    faults: {
      untested: () => ({ unrehearsed: { check: 'rehearsalUndecided', subject: '', result: output }, doubt: 'bothFail' })
    }
  },
  'an upgrade': { faults: { switch: plan => (plan.object.version === 2 ? { ...fails, stage } : undefined) } },
  'every start': {
    faults: { switch: (_, attempt) => (attempt > 1 ? { ...fails, stage, restored: false } : undefined) }
  },
  'a rollback': {
    faults: { switch: plan => plan.rollBack && { ...fails, stage } },
    act: reportOn('hostExited', 'trial')
  },
  'a schedule': { evaluate: () => new Error(output) },
  'a probe': {
    probe: (_, { version }) =>
      version === 2
        ? { of: 'probe', ok: false, code: 'Failed', cause: createFailureReason('probe', output) }
        : undefined
  },
  'a crash on trial': { act: reportOn('hostExited', 'trial') },
  'a crash after the commit': { act: reportOn('hostExited', 'committed') },
  'a future simulation object': { act: reportOn('simulationFailed', 'probation') },
  'a past simulation object': { act: reportOn('simulationFailed', 'trial', 1) },
  'unreadable data': { act: reportOn('unreadable', 'trial') }
}

/** Runs an upgrade with a fault and a restart. Returns all that the peer has sent to others, and all that it has shown its operator. */
function upgradeWith({ act, ...options }: Fault) {
  const simulation = new Simulation({ peers: 1, seed: 1, compact: true, ...options })
  const peer = simulation.peers[0]!
  const [sent, shown] = [new Set<string>(), new Set<string | undefined>()]
  const upgrade = {
    transform: 'whole',
    back: 'copy',
    probationMs: 5000,
    stableMs: 30_000,
    health: { probe: { method: 'size' } }
  } as const
  peer.boot()
  for (const { descriptor } of createVersionLog(2, each => ({
    classes: [classUpgrade(each, each === 2 ? upgrade : {})]
  })))
    simulation.publish(descriptor)
  const runUntil = (endMs: number): void => {
    simulation.later(peer, endMs - simulation.nowMs, () => undefined)
    simulation.run(() => {
      act?.(peer)
      sent.add(JSON.stringify([peer.announced, buildRoutingTable(peer.state)]))
      for (const version of peer.state.versions.keys()) shown.add(peer.reasonOf(version))
      shown.add(JSON.stringify(peer.state.announcedWithOutput))
      return simulation.nowMs >= endMs
    })
  }
  runUntil(120_000)
  peer.kill()
  peer.boot()
  runUntil(130_000)
  return { peer, sent: [...sent].join(), shown: [...shown].join() }
}

it.for(Object.entries(faults))(
  'shows the output of %s to the operator, but sends it to no other peer and no caller',
  ([, fault]) => {
    const { sent, shown } = upgradeWith(fault)
    expect(shown).toContain('hunter2')
    expect(sent).not.toMatch(/hunter2|migration|was halted/)
  }
)

describe('after a restart', () => {
  const announcedAt = (peer: SimulatedPeer) => peer.announced?.versions.find(each => each.version === 2)

  it('a peer announces the same code and words', () => {
    const { peer } = upgradeWith(faults['a crash on trial']!)
    expect(announcedAt(peer)).toMatchObject({ phase: 'rolledBack', code: 'crashes', reason: 'it crashed 2 times' })
  })

  it.for([
    ['a crash on trial', { code: 'failed', reason: 'it ended with an error' }],
    ['a rollback', { code: 'rollbackFailed', reason: 'it ended with an error; the rollback failed' }]
  ] as const)('the text that Instar 0.2.0 has stored about %s stays private', ([name, announced]) => {
    const { peer } = upgradeWith(faults[name]!)
    peer.kill()
    for (const entry of peer.disk.journal) {
      Reflect.deleteProperty(entry, 'reason')
      if (entry.type === 'phase' && entry.phase === 'rollingBack') Object.assign(entry, { attempt: 3 })
    }
    peer.boot()
    expect(peer.state.announced?.versions).toMatchObject([announced])
    expect(fullTextOf(peer.state.versions.get(2)?.cause)).toContain(output)
  })
})

it('takes the code of an error from its fields, and never from its message', () => {
  const codeOf = (...[code, detail]: [InstarError['code'], InstarError['detail']]) =>
    errorToReason(new InstarError(code, output, { detail })).code
  expect(codeOf('HostFailed', { reason: 'programEnded' })).toBe('programEnded')
  expect(codeOf('BundleLoadFailed', {})).toBe('notLoaded')
  // The author's code runs in the process that sends the details.
  for (const reason of [output, 'constructor']) expect(codeOf('HostFailed', { reason })).toBe('failed')
})
