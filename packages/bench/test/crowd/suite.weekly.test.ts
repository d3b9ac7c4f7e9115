// The crowd loads inner modules by their paths, so the compiler cannot notice when a change breaks it.

import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { expect, test } from 'vitest'
import type { BenchmarkMeasurement } from '../../src/measurement/measurement.js'

test(
  'a real peer completes a roll-out among emulated members, which announce about three times each',
  { timeout: 600_000 },
  async ({ signal }) => {
    const words = [
      join(import.meta.dirname, '../../dist/main.js'),
      'crowd',
      '--quick',
      '--json',
      '--only',
      'release|restart'
    ]
    const { stdout, stderr } = await promisify(execFile)(process.execPath, words, { signal })
    const measurements = stdout
      .trim()
      .split('\n')
      .map(line => JSON.parse(line) as BenchmarkMeasurement)
    const results = Object.fromEntries(measurements.map(({ metric, value }) => [metric, value]))
    expect(results, stderr).toMatchObject({ 'failed stages': 0, 'release: unfinished roll-outs': 0 })
    expect(results['release: announcements per member']).toBeCloseTo(3, 0)
  }
)
