// A release that loses undeclared data stops before its switch (R28).

import { describe, expect, it } from 'vitest'
import {
  type ClassUpgrade,
  createLossFinding,
  createUntestedFinding,
  type DataCount,
  type DataLoss,
  type Descriptor,
  type HostPlan,
  isDeclaredLoss,
  validateDeclaredLosses
} from '@instar/formats'
import { findLastDataCount, listDeclaredDataLosses, type StateRehearsalSummary } from '../src/index.js'
import { asPatch, classUpgrade, createVersionLog, repairDescriptor } from '../../formats/test/descriptors.js'
import { Simulation, type SimulatedPeer } from './simulation.js'

const comments: DataLoss = { kind: 'rows', name: 'comments', before: 1204, after: 600, hint: 'a stored value' }
const uploads: DataLoss = { kind: 'files', name: 'data/uploads', before: 9, after: 0 }
const counting = (...losses: DataLoss[]): DataCount => ({
  counted: { tables: 2 },
  findings: losses.map(createLossFinding)
})
const resume = { fact: 'resume', version: 2, order: '2026-02-01T00:00:00.000Z' } as const

const announced = (peer: SimulatedPeer) => peer.state.announced?.versions.find(each => each.version === 2)
const losesData = (peer: SimulatedPeer): boolean => announced(peer)?.losesData === true

/** Releases version 2, which loses comments. */
function release(shape: Partial<ClassUpgrade> = {}, over: Partial<Descriptor> = {}) {
  const simulation = new Simulation({ peers: 1, seed: 1, faults: { untested: () => ({ count: counting(comments) }) } })
  const log = createVersionLog(2, version => (version === 1 ? {} : { classes: [classUpgrade(2, shape)], ...over }))
  const peer = simulation.peers[0]!
  peer.boot()
  simulation.publish(log[0]!.descriptor)
  simulation.run(() => peer.isSettledAt(1))
  simulation.publish(log[1]!.descriptor)
  return {
    simulation,
    peer,
    /** Lets time pass, and returns the version that the peer then runs. */
    settle: (): number => {
      const endMs = simulation.nowMs + 30_000
      simulation.run(() => simulation.nowMs > endMs)
      return peer.state.running
    },
    approve: () => peer.input({ fact: 'operator', word: 'approve', version: 2 }),
    rehearseAgain: (result: Partial<StateRehearsalSummary>) => {
      const { count: _, replay: __, ...figures } = peer.state.versions.get(2)!.rehearsal.passed!
      const outcome = { of: 'rehearseState', ok: true, rehearsed: { ...figures, ...result } } as const
      peer.input({ fact: 'stateRehearsed', version: 2, outcome })
    }
  }
}

describe('a loss (R28)', () => {
  it('stops the release through a restart, a halt and a resume, until the operator approves it', () => {
    const { peer, settle, approve } = release()
    expect(settle()).toBe(1)
    peer.trust({ fact: 'halt', version: 2, reason: 'look', unload: false })
    settle()
    peer.trust(resume)
    peer.kill()
    peer.boot()
    expect([settle(), losesData(peer)]).toEqual([1, true])
    approve()
    expect(settle()).toBe(2)
    expect(findLastDataCount(peer.state)?.findings).toEqual([
      { ...createLossFinding(comments), acceptedBy: 'approval' }
    ])
  })

  it('shows its name and numbers only with the output', () => {
    const { peer, settle } = release()
    settle()
    expect(announced(peer)?.doubt).toBe('it loses data on a copy (rows are missing)')
    expect(JSON.stringify(peer.state.announced)).not.toContain('comments')
    expect(JSON.stringify(peer.state.announcedWithOutput)).toContain('comments: 1,204 rows before, 600 after')
  })

  it('keeps its hint at the peer, also through a restart (R23)', () => {
    const { peer, settle } = release()
    settle()
    peer.kill()
    peer.boot()
    settle()
    expect(findLastDataCount(peer.state)?.findings[0]?.hint).toBe('a stored value')
    expect(JSON.stringify([peer.state.announced, peer.state.announcedWithOutput])).not.toContain('a stored value')
  })

  it.each<[Partial<ClassUpgrade>, number]>([
    [{ drops: ['comments'] }, 2],
    [{ drops: ['comments.text', 'posts'] }, 1],
    [{ health: { replay: false } }, 1],
    [{ health: { off: true } }, 1]
  ])('in a release with %j leaves the peer at version %i', (shape, running) => {
    expect(release(shape).settle()).toBe(running)
  })

  it('does not stop a revert', () => {
    expect(release({}, { reverts: true }).settle()).toBe(2)
  })

  it('is not covered by an approval from before the count', () => {
    const { simulation, peer, approve, settle } = release()
    simulation.run(() => peer.state.versions.has(2))
    approve()
    expect(settle()).toBe(1)
  })

  it.each<[string, DataLoss[], boolean]>([
    ['the same loss with newer numbers', [{ ...comments, before: 1210 }], false],
    ['a much larger loss', [{ ...comments, after: 0 }], true],
    ['another loss', [comments, uploads], true]
  ])('is judged anew if a rehearsal after the approval finds %s', (_, losses, isStopped) => {
    const { peer, approve, settle, rehearseAgain } = release()
    settle()
    approve()
    rehearseAgain({ count: counting(...losses) })
    settle()
    expect(losesData(peer)).toBe(isStopped)
  })

  it.each<[string, Partial<StateRehearsalSummary>, number]>([
    ['is cleared by a whole count without it', { count: counting() }, 2],
    ['is cleared by a count with only a warning', { count: counting({ ...comments, isTemporary: true }) }, 2],
    [
      'outlasts a count with a new omission',
      { count: { ...counting(), findings: [createUntestedFinding('count', 'inapplicable', 'db', 'it is down')] } },
      1
    ],
    [
      'outlasts a skipped rehearsal',
      { unrehearsed: createUntestedFinding('rehearsal', 'inapplicable', '', 'it has no sandbox') },
      1
    ]
  ])('%s', (_, result, running) => {
    const { settle, rehearseAgain } = release()
    settle()
    rehearseAgain(result)
    rehearseAgain(result)
    expect(settle()).toBe(running)
  })
})

describe('a declaration (R28)', () => {
  const beta = { channels: { beta: 1 } }

  it.each<[string, Partial<Descriptor>, Partial<Descriptor>, number, string[]]>([
    ['covers an upgrade that skips its release', {}, {}, 1, ['comments']],
    ['does not cover the next upgrade', {}, {}, 2, []],
    ['ends when its release is superseded', {}, { supersedes: [2] }, 1, []],
    ['ends when its release is reverted', {}, { supersedes: [2], reverts: true }, 1, []],
    ['does not cover another channel', beta, { channels: { stable: 1 } }, 1, []],
    ['covers a channel that takes over the changes', beta, { channels: { stable: 1, beta: 2 } }, 1, ['comments']]
  ])('%s', (_, second, third, running, drops) => {
    const later = [
      { ...second, classes: [classUpgrade(2, { ...asPatch, drops: ['comments'] })] },
      {
        ...third,
        classes:
          (third.supersedes ?? third.channels) ? [classUpgrade(3, { ...asPatch, from: 1 })] : [classUpgrade(3, asPatch)]
      }
    ]
    const log = createVersionLog(3, version => later[version - 2] ?? {})
    expect(listDeclaredDataLosses(log, { since: 1, className: 'Counter1' }, running, 3)).toEqual(drops)
  })

  it('covers columns, subfolders and names with its beginning', () => {
    const covered = ['users', 'users.email', 'data/up', 'data/up/2020', 'stats_2020']
    const others = ['users_old', 'data', 'data/up.old', 'data/uploads', 'stats']
    const declared = ['users', 'data/up/', 'stats_*']
    expect([...covered, ...others].filter(each => isDeclaredLoss(declared, each))).toEqual(covered)
  })

  it('of rows covers neither their table nor their column', () => {
    const names = ['options', 'options.name', 'options.name=_transient_*']
    expect(names.filter(each => isDeclaredLoss(['options.name=_transient_*'], each))).toEqual(names.slice(2))
  })

  it.each(['options=_a*', 'options.name=_a', 'options.name=*'])('of rows cannot be %s', name => {
    expect(validateDeclaredLosses([name])).toContain('such as options.name=_transient_*')
  })

  it.each([[['*']], [['']], [['a*b']], [['a\nb']], ['comments']])('cannot be %j', drops => {
    expect(validateDeclaredLosses(drops)).toContain('such as comments')
  })
})

it('lets a repair change the results of queries only if it replaces the running code', () => {
  function isRehearsedAsRepair(failsFirst: boolean): boolean | undefined {
    const repairs = new Map<number, boolean>()
    const rehearseState = ({ object }: HostPlan, _?: HostPlan, isRepair = false) => {
      repairs.set(object.version, isRepair)
      return failsFirst && object.version === 2 ? { cause: 'it throws', transient: false } : undefined
    }
    const simulation = new Simulation({ peers: 1, seed: 1, faults: { rehearseState } })
    const [peer, log] = [simulation.peers[0]!, createVersionLog(2)]
    peer.boot()
    simulation.publish(log[0]!.descriptor)
    simulation.run(() => peer.isSettledAt(1))
    simulation.publish(log[1]!.descriptor)
    simulation.run(() => peer.isSettledAt(2) || peer.state.versions.get(2)?.phase === 'failed')
    simulation.publish(repairDescriptor(log, 1))
    simulation.run(() => repairs.has(3))
    return repairs.get(3)
  }
  expect([false, true].map(isRehearsedAsRepair)).toEqual([true, false])
})
