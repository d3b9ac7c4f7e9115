// Vitest runs this before every test file.

import { appendFileSync, existsSync, readFileSync } from 'node:fs'
import { afterAll, beforeEach, expect } from 'vitest'
import { cleanUpFile } from './after-file.js'
import './property-budget.js'

beforeEach(({ task: { meta } }) => {
  if (meta.lacks !== undefined) throw new Error(`This test needs ${meta.lacks}, which this machine lacks.`)
})

// Both CI jobs set this variable; see scripts/cpu-times.mjs. A worker runs one file at a time.
const timesPath = process.env['INSTAR_CPU_TIMES']
const [file, startCpuMs] = [expect.getState().testPath, readCpuMs()]

afterAll(async () => {
  await cleanUpFile()
  if (timesPath !== undefined)
    appendFileSync(timesPath, `${JSON.stringify({ file, cpuMs: readCpuMs() - startCpuMs })}\n`)
})

/** Returns the processor time of this worker. On Linux, it includes all its descendants that have exited. */
function readCpuMs(): number {
  const { user, system } = process.cpuUsage()
  const stat = existsSync('/proc/self/stat') ? readFileSync('/proc/self/stat', 'utf8') : ''
  // The fields `cutime` and `cstime`, in hundredths of a second.
  const ofChildren = stat.slice(stat.lastIndexOf(')')).split(' ').slice(14, 16)
  return Math.round((user + system) / 1000) + 10 * ofChildren.reduce((sum, ticks) => sum + Number(ticks), 0)
}
