import { spawn } from 'node:child_process'
import { EventEmitter, on, once } from 'node:events'
import { cp, mkdtemp, readdir, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pino } from 'pino'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { describeProcessExit } from '../src/process-exit.js'
import { RunningCommandRegistry } from '../src/command-record.js'
import { Launcher, type LaunchCommand } from '../src/launcher.js'
import { findProcessEntry, readProc } from '../src/process-table.js'
import { commandIdVariable } from '../src/process-tree.js'

describe('the launcher', () => {
  const logged = new EventEmitter()
  const log = pino({ base: null }, { write: line => void logged.emit('line', JSON.parse(line)) })
  let folder: string
  let directory: string
  let launcher: Launcher
  let lines: AsyncIterator<unknown>

  beforeEach(async () => {
    folder = await mkdtemp(join(tmpdir(), 'instar-launcher-'))
    directory = join(folder, 'commands')
    launcher = new Launcher({ directory, log })
    lines = on(logged, 'line')
  })
  afterEach(async () => {
    await launcher.killAll()
    await lines.return?.()
    await rm(folder, { recursive: true })
  })

  const start = (argv: string[], more: Partial<LaunchCommand> = {}) =>
    launcher.start({ argv, cwd: folder, env: { PATH: '/usr/bin:/bin' }, version: 7, source: 'program', ...more })
  const script = (text: string) => start(['sh', '-c', text])
  const nextLine = async () => ((await lines.next()).value as [{ msg: string }])[0]
  const nextPid = async () => Number((await nextLine()).msg)
  /** A process that prints its id and ignores SIGTERM. */
  const stubborn = `sh -c 'trap "" TERM; echo $$; exec sleep 600'`
  /** Starts such a process in a new session. It runs Node, because macOS has no `setsid`, and hides the environment of its own programs. */
  const detach = (options: string, then = ''): string => {
    const child = 'process.on(`SIGTERM`, () => {}); console.log(`${process.pid}`); setTimeout(() => {}, 600_000)'
    return `"${process.execPath}" -e 'child_process.spawn(process.execPath, ["-e", "${child}"], { detached: true, stdio: "inherit", ${options} })${then}'`
  }

  it('passes arguments unchanged, and logs output with the version and without secrets', async () => {
    await start(['printf', '%s', '$HOME * secret'], { redact: text => text.replace('secret', '[KEY]') })
    expect(await nextLine()).toMatchObject({ msg: '$HOME * [KEY]', version: 7, source: 'program', stream: 'stdout' })
  })

  it("gives a command its own session, none of the peer's environment variables, and the privileges that the status shows", async () => {
    const { pid } = await script('echo "home=$HOME"; sleep 600')
    expect((await nextLine()).msg).toBe('home=')
    expect(findProcessEntry(pid)?.session).toBe(pid)
    expect(readProc(`${pid}/status`).includes('NoNewPrivs:\t1')).toBe(launcher.status().noNewPrivileges.enforced)
  })

  it('names a missing executable', async () => {
    const ended = await start(['./missing']).then(async command => describeProcessExit(await command.exited), String)
    expect(ended).toContain('./missing')
    await expect(start(['true'], { cwd: join(folder, 'gone') })).rejects.toMatchObject({ code: 'ProcessNotStarted' })
    expect(await readdir(directory)).toEqual([])
  })

  it('lets a child finish its work after the first process has ended', async () => {
    const finish = 'while kill -0 $PPID; do :; done 2>/dev/null; touch saved; exit'
    const command = await script(`sh -c 'trap "${finish}" TERM; echo $$; while :; do :; done' & wait`)
    await nextPid()
    expect(await command.stop(600_000)).toMatchObject({ signal: 'SIGTERM' })
    expect(await readdir(folder)).toContain('saved')
  })

  it.each([
    ['a program', `exec ${stubborn}`],
    ['an orphan with an empty environment', `(env -i ${stubborn} &); sleep 600`],
    ['a worker with its own session and an empty environment', `${detach('env: {}')} & wait`],
    ['a daemon', `${detach('', '; process.exit()')}; sleep 600`]
  ])('kills %s that ignores SIGTERM', async (_what, text) => {
    const command = await script(text)
    const pid = await nextPid()
    await command.stop(20)
    expect(findProcessEntry(pid)).toBeUndefined()
    expect(await readdir(directory)).toEqual([])
  })

  it('kills the children of a program that dies, and leaves other commands alone', async () => {
    const command = await script(`${stubborn} & wait`)
    const child = await nextPid()
    const other = await start(['sleep', '600'])
    process.kill(command.pid, 'SIGKILL')
    await command.exited
    expect(findProcessEntry(child)).toBeUndefined()
    expect(findProcessEntry(other.pid)).toBeDefined()
  })

  it('kills the commands of an earlier run, but not when started from a copy of the data directory', async () => {
    await script(`exec ${stubborn}`)
    const pid = await nextPid()
    await cp(directory, join(folder, 'copy'), { recursive: true })
    await new Launcher({ directory: join(folder, 'copy'), log }).stopLeftoverProcesses(0)
    expect(findProcessEntry(pid)).toBeDefined()
    await new Launcher({ directory, log }).stopLeftoverProcesses(0)
    expect(findProcessEntry(pid)).toBeUndefined()
  })

  it('kills a daemon of an earlier run whose first process is unknown', async () => {
    const id = 'b'.repeat(32)
    new RunningCommandRegistry(directory).add(id)
    const { stdout } = spawn('sh', ['-c', detach('', '; process.exit()')], {
      env: { [commandIdVariable]: id },
      detached: true
    })
    const pid = Number(String(await once(stdout, 'data')))
    await launcher.stopLeftoverProcesses(0)
    expect(findProcessEntry(pid)).toBeUndefined()
  })

  it('does not kill a process that merely reuses a recorded process id', async () => {
    const { pid } = await start(['sleep', '600'])
    const record = new RunningCommandRegistry(join(folder, 'old'))
    const id = 'a'.repeat(32)
    record.add(id)
    record.recordStart({ id, pid, startTicks: 1 })
    expect(record.list()).toHaveLength(1)
    await new Launcher({ directory: join(folder, 'old'), log }).stopLeftoverProcesses(0)
    expect(findProcessEntry(pid)).toBeDefined()
  })

  it('runs commands in a cgroup that is not delegated, and reports that the limits are not enforced', async () => {
    launcher = new Launcher({ directory, log, limits: { memoryMiB: 64 } })
    expect(await (await start(['true'])).exited).toMatchObject({ code: 0 })
    expect(launcher.status().memoryMiB).toEqual({
      max: 64,
      enforced: false,
      reason: expect.stringContaining('cgroup') as string
    })
  })
})
