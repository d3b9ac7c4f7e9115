import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { open, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createTemporaryFolder } from '@instar/disk'
import { describe, expect, it, onTestFinished } from 'vitest'
import { needs } from '../../../test/fixtures/needs.js'
import {
  listOpenFilesWithLsof,
  listProcessesWithPs,
  listTcpPortsWithLsof,
  readCommandLinesWithPs,
  selectByEnvironmentWithPs
} from '../src/bsd-tools.js'

/** Starts a server in its own process group, and waits until it listens. */
async function startServer(args: string[] = [], env: NodeJS.ProcessEnv = {}) {
  const code = 'const server = net.createServer().listen(0, "127.0.0.1", () => console.log(server.address().port))'
  const child = spawn(process.execPath, ['-e', code, ...args], { env, detached: true })
  onTestFinished(() => void child.kill('SIGKILL'))
  const port = Number(String(await once(child.stdout, 'data')))
  return { child, pid: child.pid!, port }
}

describe('ps', needs('ps'), () => {
  it('shows the parent, the process group, the start time and the state of a process, until the process ends', async () => {
    const { child, pid } = await startServer()
    const [entry] = listProcessesWithPs(pid)!
    expect(entry).toMatchObject({ pid, parent: process.pid, session: pid, isSuspended: false })
    expect(Math.abs(entry!.startTicks - Date.now() / 1000)).toBeLessThan(600)
    expect(listProcessesWithPs()).toContainEqual(entry)
    child.kill('SIGSTOP')
    await expect.poll(() => listProcessesWithPs(pid)).toEqual([{ ...entry, isSuspended: true }])
    child.kill('SIGKILL')
    await once(child, 'exit')
    expect(listProcessesWithPs(pid)).toEqual([])
  })

  it('finds an entry in the environment, and is not misled by an argument or a longer value', async () => {
    const servers = await Promise.all([
      startServer([], { LONG: 'x'.repeat(5000), MARK: 'a' }),
      startServer(['MARK=a']),
      startServer([], { MARK: 'ab' })
    ])
    const pids = servers.map(each => each.pid)
    expect(selectByEnvironmentWithPs(pids, 'MARK=a')).toEqual([pids[0]])
    expect(readCommandLinesWithPs(pids).get(pids[1]!)).toMatch(/ MARK=a$/)
  })
})

describe('lsof', needs('lsof'), () => {
  it('lists only the ports of the given processes', async () => {
    const [one] = await Promise.all([startServer(), startServer()])
    expect(await listTcpPortsWithLsof([one.pid])).toEqual([one.port])
    expect(await listTcpPortsWithLsof([])).toEqual([])
  })

  it('lists a file until it is closed', async () => {
    const folder = createTemporaryFolder('instar-open-')
    onTestFinished(() => rm(folder, { recursive: true }))
    const name = join(folder, 'two words')
    const file = await open(name, 'w')
    expect(await listOpenFilesWithLsof(['+D', folder]).finally(() => file.close())).toContainEqual({
      pid: process.pid,
      name
    })
    expect(await listOpenFilesWithLsof(['+D', folder])).toEqual([])
  })
})
