import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { expect, it, onTestFinished } from 'vitest'
import { needs } from '../../../test/fixtures/needs.js'
import { startCpuMeter } from '../src/cpu-times.js'

it('measures the CPU time of a descendant that starts later', needs('Linux'), async () => {
  const busy = 'while (process.cpuUsage().user < 200_000); console.log(); process.stdin.resume()'
  const shell = spawn('sh', ['-c', 'read -r line; "$0" -e "$1"; :', process.execPath, busy])
  onTestFinished(() => void shell.stdin.end())
  const endMeter = startCpuMeter([shell.pid!])
  expect(endMeter().runMs).toBeLessThan(100)
  shell.stdin.write('\n')
  await once(shell.stdout, 'data')
  expect(endMeter().runMs).toBeGreaterThan(190)
})
