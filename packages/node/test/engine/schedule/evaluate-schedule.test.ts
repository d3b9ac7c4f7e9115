import type { ScheduleInputs, Strategy } from '@instar/core'
import { go, wait } from '@instar/scheduler'
import { describe, expect, it } from 'vitest'
import { evaluateSchedule } from '../../../src/engine/schedule/evaluate-schedule.js'

const strategy: Strategy = { type: 'function', bundle: 'ab'.repeat(32), entry: 'schedule.js' }
const facts = { class: 'Set', groups: [], labels: {}, running: 1 }
const self = { ...facts, peer: 'me', place: 0.5, callsPerSecond: 0, readyMs: 0 }
const vouched = {
  ...facts,
  phase: 'committed',
  place: 0,
  reachable: true,
  vouched: true,
  count: 1,
  named: ['a']
} as const
const stranger = { ...vouched, vouched: false }
type Condition = (inputs: ScheduleInputs) => boolean

async function upgrades(condition: Condition, counts: ScheduleInputs['counts']): Promise<boolean> {
  const inputs = { version: 2, nowMs: 0, approved: false, stableMs: 0, isWholeClass: false, self, members: [], counts }
  const outcome = await evaluateSchedule(strategy, inputs, (_, seen) =>
    Promise.resolve(condition(seen) ? go() : wait('not yet'))
  )
  return 'decision' in outcome && outcome.decision.decision === 'upgrade'
}

describe('unvouched peers', () => {
  it.each<[string, Condition]>([
    ['believes every success', ({ counts }) => counts.some(({ phase }) => phase === 'committed')],
    ['holds back only the first peer', inputs => inputs.self.place > 0]
  ])('cannot start an upgrade through a function that %s', async (_, condition) => {
    expect(await upgrades(condition, [stranger])).toBe(false)
    expect(await upgrades(condition, [stranger, vouched])).toBe(true)
  })

  it('can still make a function wait', async () => {
    expect(await upgrades(({ counts }) => counts.length === 0, [stranger])).toBe(false)
  })

  it('cannot make a function read thousands of rows', async () => {
    const sizes: number[] = []
    const many = Array.from({ length: 5000 }, (_, i) => ({ ...stranger, labels: { name: `n${i}` } }))
    expect(await upgrades(({ counts }) => sizes.push(counts.length) > 0, [vouched, ...many])).toBe(false)
    expect(sizes).toEqual([1])
  })
})
