import { describe, expect, it } from 'vitest'
import { HangDetector, sampleIntervalMs, type ProcessSample } from '../../src/confinement/hang-detector.js'

/** Returns the number of the sample at which a detector with a limit of ten intervals sees a hang, or -1. */
function findHang(sample: (i: number) => ProcessSample): number {
  const detector = new HangDetector(10 * sampleIntervalMs)
  return Array.from({ length: 1000 }, (_, i) => sample(i)).findIndex(each => detector.add(each))
}

describe('a process', () => {
  it.for<[string, (i: number) => ProcessSample, number]>([
    ['hangs in an endless loop', i => ({ mark: '', state: 'runnable', cpuMs: i * sampleIntervalMs }), 10],
    ['hangs while it waits for ever', () => ({ mark: '', state: 'sleeping', cpuMs: 0 }), 10],
    ['hangs in a loop on a system without CPU times', () => ({ mark: '', state: 'runnable' }), 10],
    [
      'gets ten times as long with a tenth of a CPU',
      i => ({ mark: '', state: 'runnable', cpuMs: (i * sampleIntervalMs) / 10 }),
      100
    ],
    ['does not hang while it gets no CPU', () => ({ mark: '', state: 'runnable', cpuMs: 7 }), -1],
    ['does not hang while it is stopped', () => ({ mark: '', state: 'stopped', cpuMs: 7 }), -1],
    ['does not hang while it makes slow progress', i => ({ mark: String(Math.floor(i / 10)), state: 'sleeping' }), -1]
  ])('%s', ([, sample, expected]) => {
    expect(findHang(sample)).toBe(expected)
  })
})
