import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished } from 'vitest'

const demoPath = join(import.meta.dirname, '../../packages/examples/dist/demo/main.js')

/** Starts the demo, with a temporary folder for all its files. When the test ends, the demo is stopped and the folder is removed. */
export async function startDemo(...args: readonly string[]) {
  const folder = await mkdtemp(join(tmpdir(), 'instar-test-'))
  const demo = spawn(process.execPath, [demoPath, ...args], {
    env: { ...process.env, TMPDIR: folder },
    stdio: ['ignore', 'pipe', 'pipe']
  })
  const ended = once(demo, 'close').then(([code]) => code as number | null)
  onTestFinished(async () => {
    demo.kill('SIGINT')
    await ended
    await rm(folder, { recursive: true, force: true })
  })
  const printed = { out: '', err: '' }
  demo.stdout.setEncoding('utf8').on('data', (text: string) => (printed.out += text))
  demo.stderr.setEncoding('utf8').on('data', (text: string) => (printed.err += text))
  return { demo, folder, printed, ended }
}

/** Asserts that the demo has left no file and no process. */
export async function expectNothingLeft(folder: string): Promise<void> {
  expect(await readdir(folder)).toEqual([])
  const processes = (await readdir('/proc')).filter(name => /^\d+$/.test(name))
  const lines = await Promise.all(processes.map(pid => readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')))
  expect(lines.filter(line => line.includes(folder))).toEqual([])
}
