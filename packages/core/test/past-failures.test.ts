import { expect, it } from 'vitest'
import { createFailureReason, type ClassUpgrade } from '@instar/formats'
import { buildOperatorAdvice, findRetirementBlocker, listLocalProblems } from '../src/index.js'
import { crashHost, phaseOf, simulateOnePeer } from './one-peer.js'

const dayMs = 86_400_000

/** Starts a peer that has committed version 2, and holds version 3. */
function start({ quietMs = 7 * dayMs, compact = false } = {}, third: Partial<ClassUpgrade> = {}) {
  const terms = { back: 'copy', retirement: { quietMs } } as const
  const [simulation, peer] = simulateOnePeer(3, version => ({ ...terms, ...(version === 3 && third) }), false, compact)
  const settle = () => simulation.run(() => peer.served() !== undefined && peer.state.host.switching === undefined)
  simulation.run(() => phaseOf(peer, 2) === 'trial')
  peer.input({ fact: 'operator', word: 'hold', version: 3 })
  simulation.run(() => phaseOf(peer, 2) === 'committed')
  settle()
  return {
    simulation,
    peer,
    problems: (laterMs = 0) => listLocalProblems(peer.state, { ...peer.now, wallMs: peer.now.wallMs + laterMs }),
    fail: (revision = 1, called = 2) => {
      const [cause, by] = [
        createFailureReason('simulation', '$add threw'),
        { caller: 'ada', revision: called, method: 'add' }
      ]
      for (let i = 0; i < 3; i++)
        peer.input({ fact: 'simulationFailed', plan: peer.state.host.plan!.plan, revision, cause, by })
    },
    restart: () => {
      for (let i = 0; i < 2; i++) {
        peer.kill()
        peer.boot()
        settle()
      }
    },
    beginTrial: () => {
      peer.input({ fact: 'operator', word: 'resume', version: 3 })
      simulation.run(() => phaseOf(peer, 3) === 'trial')
    }
  }
}

it.each([false, true])(
  'a failure keeps the old version, and is a problem for a day, also after a restart (compacted: %s)',
  compact => {
    const { peer, fail, restart, problems } = start({ compact })
    fail()
    restart()
    expect(peer.served()?.[0]).toBe(1)
    expect(problems()).toMatchObject([{ code: 'simulationFails', version: 1 }])
    const { text, remedies } = buildOperatorAdvice(peer.state, problems()[0]!)
    expect(text).toContain('$add threw')
    expect(remedies.map(each => each.command)).toEqual(['instar release', 'instar peer retire 1'])
    expect(problems(dayMs)).toEqual([])
  }
)

it('the operator retires the version for good, but none that the peer can still run', () => {
  const { peer, fail, restart, problems, beginTrial } = start()
  fail()
  beginTrial()
  expect(findRetirementBlocker(peer.state, 3)).toContain('name an older version')
  expect(findRetirementBlocker(peer.state, 2)).toContain('version 3 is not committed')
  expect(findRetirementBlocker(peer.state, 1)).toBeUndefined()
  peer.input({ fact: 'retire', version: 1 })
  restart()
  expect([peer.served(), problems()]).toEqual([[2, 3], []])
})

it('a mended simulation object ends the problem with its commit', () => {
  const { simulation, peer, fail, problems, beginTrial } = start({}, { simulations: [{ version: 2 }] })
  fail()
  beginTrial()
  expect(problems()).toHaveLength(1)
  simulation.run(() => phaseOf(peer, 3) === 'committed')
  expect([peer.served(), problems()]).toEqual([[1, 3], []])
})

it.each([
  ['a known failure does not end a trial', true, 1, 'trial'],
  ['a failure that begins on trial ends it', false, 1, 'rollingBack'],
  ['a known failure does not excuse another simulation object', true, 2, 'rollingBack']
])('%s', (_, isKnown, revision, phase) => {
  const { peer, fail, restart, beginTrial } = start()
  if (isKnown) fail()
  restart()
  beginTrial()
  fail(revision)
  expect(phaseOf(peer, 3)).toBe(phase)
})

it('a failed call counts as use of the old version only if it has called that version', () => {
  const { peer, fail } = start()
  fail(1, 2)
  expect(peer.state.quiet.get(1)?.usedAtMs).toBeUndefined()
  fail(1, 1)
  expect(peer.state.quiet.get(1)?.usedAtMs).toBe(peer.now.wallMs)
})

it.each(['has no callers', 'crashes the host'])(
  'a failing version that %s ends, which is a problem until the operator retires it',
  why => {
    const { simulation, peer, fail, restart, problems } = start({ quietMs: 100_000 })
    if (why === 'has no callers') fail()
    else for (let i = 0; i < 2; i++) crashHost(peer, 1)
    simulation.run(() => peer.state.lowest === 2)
    restart()
    expect(problems()).toMatchObject([{ code: 'retiredAfterFailure', version: 1 }])
    peer.input({ fact: 'retire', version: 1 })
    restart()
    expect(problems()).toEqual([])
  }
)
