import { expect, it } from 'vitest'
import { StallMeter, type StallReadings } from './stall-meter.js'

const start = { cpuMs: 500, begun: 8, answered: 7 }

it.each<[string, Partial<StallReadings>, Partial<StallReadings>, boolean]>([
  ['one call has used the processor', {}, { cpuMs: 9500 }, false],
  ['the thread got little processor time', {}, { cpuMs: 2500 }, true],
  ['a second call was open', { answered: 6 }, { cpuMs: 9500, answered: 7 }, true],
  ['a second call has begun', {}, { cpuMs: 9500, begun: 9, answered: 8 }, true],
  [
    'two calls were open while the counters wrapped around',
    { begun: -(2 ** 31), answered: 2 ** 31 - 2 },
    { cpuMs: 9500 },
    true
  ]
])('tells whether other work may explain a stall if %s', (_, first, last, mayBeByOthers) => {
  let readings = { ...start, ...first }
  const meter = new StallMeter(() => readings)
  readings = { ...readings, ...last }
  meter.measure()
  expect(meter.mayBeByOthers(10_000)).toBe(mayBeByOthers)
})
