import { spawn, type ChildProcess } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { readCommandLine } from '@instar/sandbox'
import { pino } from 'pino'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { HostPidRegistry, killOrphanedHosts } from '../../src/supervisor/host-record.js'

const log = pino({ enabled: false })
let directory: string
let child: ChildProcess

beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-hosts-'))
  child = spawn('sleep', ['1000'])
  // The `spawn` event can come before the system shows the new command line.
  await expect.poll(() => readCommandLine(child.pid!)[0]).toBe('sleep')
})

afterEach(async () => {
  child.kill('SIGKILL')
  await rm(directory, { recursive: true })
})

const isSleep = (commandLine: readonly string[]): boolean => commandLine[0] === 'sleep'

describe('a host process that outlives its peer', () => {
  it('is killed at the next start, even if it is suspended', async () => {
    child.kill('SIGSTOP')
    const exited = once(child, 'exit')
    new HostPidRegistry(directory, log).recordStart(child.pid!)
    expect(await killOrphanedHosts(directory, isSleep, log)).toEqual([child.pid])
    expect(await exited).toEqual([null, 'SIGKILL'])
    expect(await readdir(directory)).toEqual([])
  })

  it.each([
    ['was started at another time', { startTicks: '1' }],
    ['is of another boot', { boot: 'd0a7ab1e-0000-4000-8000-000000000000' }]
  ])('is not confused with a process that %s, which keeps running', async (_, other) => {
    new HostPidRegistry(directory, log).recordStart(child.pid!)
    const path = join(directory, String(child.pid))
    await writeFile(path, JSON.stringify({ ...(JSON.parse(await readFile(path, 'utf8')) as object), ...other }))
    expect(await killOrphanedHosts(directory, isSleep, log)).toEqual([])
    expect(child.exitCode ?? child.signalCode).toBeNull()
  })

  it('is not killed if it is not a host', async () => {
    new HostPidRegistry(directory, log).recordStart(child.pid!)
    expect(await killOrphanedHosts(directory, () => false, log)).toEqual([])
    expect(child.exitCode ?? child.signalCode).toBeNull()
  })

  it('is removed from the records once the peer has seen it exit; other files are ignored', async () => {
    const record = new HostPidRegistry(directory, log)
    record.recordStart(child.pid!)
    record.recordExit(child.pid!)
    await writeFile(join(directory, 'notes'), '1')
    await writeFile(join(directory, String(child.pid)), 'cut off')
    expect(await killOrphanedHosts(directory, isSleep, log)).toEqual([])
    expect(child.exitCode ?? child.signalCode).toBeNull()
  })
})
