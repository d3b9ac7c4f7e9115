import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, readFile, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'

const demoPath = fileURLToPath(new URL('../../packages/examples/dist/demo/main.js', import.meta.url))
const demoTimeoutMs = 400_000

describe('npm run demo', () => {
  /** The folder for all files of the demo. The test checks that it is empty in the end. */
  let folder: string
  let demo: ChildProcess | undefined

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'instar-test-'))
  })
  afterEach(async () => {
    demo?.kill('SIGINT')
    if (demo?.exitCode === null && demo.signalCode === null) await once(demo, 'close')
    await rm(folder, { recursive: true, force: true })
  })

  function start(args: readonly string[]): { process: ChildProcess; out: () => string; err: () => string } {
    const started = spawn(process.execPath, [demoPath, ...args], {
      env: { ...process.env, TMPDIR: folder },
      stdio: ['ignore', 'pipe', 'pipe']
    })
    demo = started
    let out = ''
    let err = ''
    started.stdout.setEncoding('utf8').on('data', (text: string) => (out += text))
    started.stderr.setEncoding('utf8').on('data', (text: string) => (err += text))
    return { process: started, out: () => out, err: () => err }
  }

  it(
    'upgrades the store despite a kill and a late joiner, and stops a bad release at one store',
    async () => {
      const run = start([])
      const [code] = (await once(run.process, 'close')) as [number | null]
      const out = run.out()
      expect(code, out + run.err()).toBe(0)
      expect(out).toMatch(/dan is killed[^]*fay joins[^]*all stores have committed version 2/)
      expect(out.match(/\w+ runs version 3/g)).toHaveLength(1)
      expect(out).toMatch(/Version 3 stopped at \w+: .*merge/)
      expect(out.match(/^Client .*: \d{2,} right answers/gm)).toHaveLength(3)
      await expectNothingLeft(folder)
    },
    demoTimeoutMs
  )

  it(
    'ends every process and removes its folder on Ctrl-C',
    async () => {
      const run = start(['--plain'])
      while (!run.out().includes('five stores hold')) await once(run.process.stdout!, 'data')
      run.process.kill('SIGINT')
      const [code] = (await once(run.process, 'close')) as [number | null]
      expect(code, run.out()).toBe(130)
      await expectNothingLeft(folder)
    },
    demoTimeoutMs
  )

  it('refuses an unknown option, and prints its usage', async () => {
    const run = start(['--fast'])
    const [code] = (await once(run.process, 'close')) as [number | null]
    expect(code).toBe(2)
    expect(run.err()).toMatch(/--fast[^]*Usage: npm run demo/)
  })
})

async function expectNothingLeft(folder: string): Promise<void> {
  expect(await readdir(folder)).toEqual([])
  const processes = (await readdir('/proc')).filter(name => /^\d+$/.test(name))
  const lines = await Promise.all(processes.map(pid => readFile(`/proc/${pid}/cmdline`, 'utf8').catch(() => '')))
  expect(lines.filter(line => line.includes(folder))).toEqual([])
}
