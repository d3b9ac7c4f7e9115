import { expect, test } from 'vitest'
import { CrowdVirtualClock } from '../../src/crowd/virtual-clock.js'

test('the timers of a task run on the virtual clock, in order, unless they are cleared', () => {
  const clock = new CrowdVirtualClock()
  const times: number[] = []
  const noteAfter = (ms: number) => setTimeout(() => times.push(clock.nowMs), ms)
  clock.after(100, () => {
    noteAfter(60_000)
    noteAfter(1000)
    clearTimeout(noteAfter(3_600_000))
  })
  while (clock.hasTimers) clock.advance()
  expect([times, clock.nowMs]).toEqual([[1100, 60_100], 60_100])
})

test('restores the real timers after a task that throws', () => {
  const [clock, real] = [new CrowdVirtualClock(), setTimeout]
  clock.after(0, () => {
    throw new Error('broken')
  })
  expect(() => clock.advance()).toThrow('broken')
  expect(setTimeout).toBe(real)
})
