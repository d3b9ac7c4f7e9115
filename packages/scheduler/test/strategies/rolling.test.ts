import type { Phase, RemotePeerAttributes } from '@instar/formats'
import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import { rolling } from '../../src/index.js'
import { localPeer, otherPeer, runSchedule } from '../facts.js'

const one = rolling({ maxUnavailable: 1 })

it('lets the first peer in the order upgrade, and the second wait for it', () => {
  expect(runSchedule(one, localPeer('a'), [otherPeer('b')]).decision).toBe('upgrade')
  expect(runSchedule(one, localPeer('b'), [otherPeer('a')]).decision).toBe('wait')
})

it('waits for a peer that became silent while it was upgrading (R18)', () => {
  const decision = runSchedule(one, localPeer('a'), [otherPeer('z', 'transforming', { reachable: false })])
  expect(decision).toMatchObject({ decision: 'wait', kind: 'peers', waitsFor: ['z'] })
})

it('skips an unreachable peer that has not started to upgrade', () => {
  expect(runSchedule(one, localPeer('b'), [otherPeer('a', 'introduced', { reachable: false })]).decision).toBe(
    'upgrade'
  )
})

it('pauses if the first upgrade has failed', () => {
  expect(runSchedule(one, localPeer('b'), [otherPeer('a', 'failed')])).toMatchObject({ kind: 'failures' })
})

it('names the peers whose turn it is now, and no others', () => {
  const others = [otherPeer('a'), otherPeer('b'), otherPeer('c', 'trial')]
  const decision = runSchedule(rolling({ maxUnavailable: 2 }), localPeer('d'), others)
  expect(decision).toMatchObject({ decision: 'wait', waitsFor: ['c', 'a'] })
})

it('does not wait for a peer that does not use its turn', () => {
  expect(runSchedule(one, localPeer('b'), [otherPeer('a', 'introduced', { overstays: true })]).decision).toBe('upgrade')
})

it('waits for a peer whose upgrade takes too long in a small group, but not in a large one', () => {
  const stuck = otherPeer('a', 'trial', { overstays: true })
  const others = (count: number): RemotePeerAttributes[] =>
    Array.from({ length: count }, (_, i) => otherPeer(`${i}`, 'committed'))
  expect(runSchedule(one, localPeer('b'), [stuck, ...others(3)]).decision).toBe('wait')
  expect(runSchedule(one, localPeer('b'), [stuck, ...others(30)]).decision).toBe('upgrade')
})

it('counts only members of its group', () => {
  const grouped = rolling({ maxUnavailable: 1, group: 'east' })
  const me = localPeer('b', { groups: ['east'] })
  expect(runSchedule(grouped, me, [otherPeer('a', 'transforming', { groups: ['west'] })]).decision).toBe('upgrade')
  expect(runSchedule(grouped, me, [otherPeer('a', 'transforming', { groups: ['east'] })]).decision).toBe('wait')
})

it('keeps its limit and never stands still, if all know the same announcements', async () => {
  const phase = fc.constantFrom<Phase>('introduced', 'waiting', 'transforming', 'trial', 'committed')
  await fc.assert(
    fc.property(
      fc.array(phase, { minLength: 1, maxLength: 12 }),
      fc.integer({ min: 1, max: 4 }),
      (phases, maxUnavailable) => {
        const peers = phases.map((each, i) => otherPeer(String.fromCharCode(97 + i), each))
        const away = peers.filter(({ phase: each }) => each === 'transforming' || each === 'trial').length
        const pending = peers.filter(({ phase: each }) => each === 'introduced' || each === 'waiting')
        const going = pending.filter(me => {
          const others = peers.filter(each => each !== me)
          return runSchedule(rolling({ maxUnavailable }), localPeer(me.peer), others).decision === 'upgrade'
        })
        expect(going.length + away).toBeLessThanOrEqual(Math.max(maxUnavailable, away))
        if (away === 0 && pending.length > 0) expect(going).not.toEqual([])
      }
    )
  )
})
