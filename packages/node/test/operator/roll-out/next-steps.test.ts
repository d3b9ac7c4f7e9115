import type { PeerState } from '@instar/core'
import { sha256Hex, type ClassUpgrade, type Descriptor, type PeerConfig } from '@instar/formats'
import { describe, expect, it } from 'vitest'
import { classUpgrade, descriptor, repairDescriptor } from '../../../../formats/test/descriptors.js'
import { Simulation } from '../../../../core/test/simulation.js'
import { listOperatorActions, suggestRollOutCommands } from '../../../src/operator/roll-out/next-steps.js'
import { assertApprovalIsCurrent } from '../../../src/operator/status/awaited-approval.js'

const { schedule } = classUpgrade(2)
const manual = { schedule: { ...schedule, strategy: { type: 'manual' } } } as const
const hourMs = 3_600_000
const platform = 'linux-x64'

/** Starts a simulated peer, and releases each of these versions. */
function start(upgrades: Array<Partial<ClassUpgrade>>, config: Partial<PeerConfig> = {}) {
  const simulation = new Simulation({ peers: 1, seed: 1, asksOperators: true, config: () => config })
  const peer = simulation.peers[0]!
  const settle = () => {
    const endMs = simulation.nowMs + 30_000
    simulation.run(() => simulation.nowMs > endMs)
  }
  const release = (fields: Partial<Descriptor> = {}) => {
    simulation.publish(descriptor(peer.state.log, fields))
    settle()
  }
  peer.boot()
  for (const [i, each] of upgrades.entries()) release({ classes: [classUpgrade(i + 1, each)] })
  const state = () => peer.state as unknown as PeerState
  const actions = () => listOperatorActions(state(), peer.state.log.length, peer.now)
  /** As on the page, dots mark a button that asks first. */
  const buttons = () => actions().map(({ label, isRisky }) => (isRisky ? `${label}…` : label))
  return { peer, state, release, actions, buttons }
}

describe('the dashboard', () => {
  it('offers nothing for a committed version', () => {
    expect(start([{}, {}]).buttons()).toEqual([])
  })

  it('approves only the version that the operator has seen', () => {
    expect(start([{}, manual]).actions()).toMatchObject([
      {
        label: 'Approve',
        isRisky: false,
        path: '/v1/approve',
        body: { version: 2, chainId: expect.any(String) as string }
      },
      { label: 'Hold', isRisky: false, path: '/v1/hold', body: { version: 2 } }
    ])
  })

  it.each([{ version: 2 }, {}])('offers to end exactly the hold on %j', body => {
    const { peer, actions } = start([{}, manual])
    peer.input({ fact: 'operator', word: 'hold', ...body })
    expect(actions().map(each => [each.label, each.path, each.body])).toEqual([['Resume', '/v1/resume', body]])
  })

  it('asks before an upgrade outside the maintenance window', () => {
    const { peer, release, actions, buttons } = start([{}])
    peer.input({
      fact: 'policy',
      unset: [],
      set: { windows: [{ days: ['sun'], from: '01:00', to: '02:00', zone: 'UTC' }] }
    })
    release()
    expect(buttons()).toEqual(['Upgrade now…', 'Hold'])
    expect(actions()[0]).toMatchObject({ path: '/v1/approve', body: { version: 2, now: true } })
  })

  it('asks before a pause that is too long for the callers', () => {
    expect(start([{}, {}], { holdMs: 30 }).buttons()).toEqual(['Upgrade anyway…', 'Hold'])
  })

  it('approves only the losses that the operator has seen (R28)', () => {
    const { peer, state, actions, buttons } = start([{}, manual])
    const look = () => actions()[0]?.body.chainId
    const lose = (name: string) => {
      const count = {
        counted: {},
        findings: [{ check: 'rows', subject: name, result: '9 rows before, 0 after' }]
      } as const
      const rehearsed = { ...peer.state.versions.get(2)!.rehearsal.passed!, count }
      peer.input({ fact: 'stateRehearsed', version: 2, outcome: { of: 'rehearseState', ok: true, rehearsed } })
      return look()
    }
    const outdated = [undefined, look(), lose('comments')]
    const current = lose('users')
    expect(buttons()).toEqual(['Upgrade anyway…', 'Hold'])
    for (const each of outdated) expect(() => assertApprovalIsCurrent(state(), 2, each)).toThrow('has not shown')
    expect(() => assertApprovalIsCurrent(state(), 2, current)).not.toThrow()
  })

  it('asks before a rollback, and names the loss', () => {
    const { actions, buttons } = start([{}, { back: 'copy', stableMs: hourMs }])
    expect(buttons()).toEqual(['Roll back…'])
    expect(actions()[0]?.effect).toContain('can lack some writes')
  })

  it('asks before a rollback of Instar', () => {
    const { release, buttons } = start([{}], { updates: { platform } })
    release({
      classes: [],
      instar: { release: '0.1.0', files: { [platform]: sha256Hex('') }, schedule, stableMs: hourMs }
    })
    expect(buttons()).toEqual(['Roll back…'])
  })

  it('asks before a revert that sets writes aside', () => {
    const program = (name: string): Partial<ClassUpgrade> => ({
      state: 'directory',
      transform: 'none',
      program: { files: { any: sha256Hex(name) }, run: ['serve'], config: [] }
    })
    const { peer, release, buttons } = start([program('old'), { ...program('new'), back: 'copy' }], {
      programs: { platform }
    })
    peer.input({ fact: 'oldStates', states: peer.disk.old })
    const whole = repairDescriptor(peer.state.log, 1, () => program('old'))
    release({ ...whole, classes: whole.classes.slice(1), withoutUpgradeFrom: [2], reverts: 'snapshot' })
    expect(buttons()[0]).toBe('Approve…')
  })

  it.each([
    [1, 'complete', []],
    [2, 'complete', ['instar revert']],
    [2, 'underWay', ['instar halt 2 --reason <text>', 'instar revert']],
    [2, 'paused', ['instar revert', 'instar release <code>', 'instar resume 2 --reason <text>']]
  ] as const)('suggests for version %i that is %s: %j', (version, outcome, expected) => {
    expect(suggestRollOutCommands(start([{}, {}]).state(), version, outcome).map(each => each.command)).toEqual(
      expected
    )
  })
})
