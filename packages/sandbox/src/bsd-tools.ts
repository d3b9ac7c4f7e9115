// Asks the system's tools about processes, on systems without /proc, such as macOS. The options of `ps` and `lsof` in this file mean the
// same on macOS and on Linux, so that tests can run them on both.

import { execFile, spawnSync } from 'node:child_process'
import { systemPath } from './executables.js'

export interface ProcessEntry {
  readonly pid: number
  readonly parent: number
  /** The id of the session. On macOS, `ps` does not show sessions, so this is the id of the process group. */
  readonly session: number
  /**
   * When the process started: in clock ticks since boot on Linux, and in seconds since 1970 elsewhere. This distinguishes two processes
   * that got the same id.
   */
  readonly startTicks: number
  readonly isSuspended: boolean
}

const outputBytesMax = 256 * 1024 * 1024
const lsofTimeoutMs = 60_000

/** Lists the running processes, or only the one with this id. Undefined if `ps` cannot be run. */
export function listProcessesWithPs(pid?: number): ProcessEntry[] | undefined {
  const selection = pid === undefined ? ['-A'] : ['-p', `${pid}`]
  const output = runTool('ps', [...selection, ...toColumnOptions('pid', 'ppid', 'pgid', 'stat', 'lstart')])
  // The full list contains at least this process, unless `ps` has failed.
  if (output === undefined || (output === '' && pid === undefined)) return undefined
  return output.split('\n').flatMap(line => {
    const [, own, parent, group, state = '', started] = /^ *(\d+) +(\d+) +(\d+) +(\S+) +(.+)$/.exec(line) ?? []
    const startTicks = Date.parse(`${started} UTC`) / 1000
    if (own === undefined || Number.isNaN(startTicks) || state.startsWith('Z')) return []
    const isSuspended = state.startsWith('T')
    return { pid: Number(own), parent: Number(parent), session: Number(group), startTicks, isSuspended }
  })
}

/** Returns the command line of each of these processes that exists. Spaces separate the arguments. */
export function readCommandLinesWithPs(pids: readonly number[]): Map<number, string> {
  return readCommandColumn('ww', pids)
}

/**
 * Selects the processes whose environment has this entry, written as `NAME=value`. macOS hides the environment of its own programs, such
 * as `/bin/sh`.
 */
export function selectByEnvironmentWithPs(pids: readonly number[], entry: string): number[] {
  const found = [...readCommandColumn('eww', pids)].flatMap(([pid, text]) =>
    text.split(' ').includes(entry) ? pid : []
  )
  // `ps` appends the environment to the command line. A process that has the entry among its arguments, such as `grep`, is a stranger.
  return [...readCommandLinesWithPs(found)].flatMap(([pid, text]) => (text.includes(entry) ? [] : pid))
}

/** Returns the id of the current boot of macOS, or an empty string on other systems. */
export function readBootIdWithSysctl(): string {
  return runTool('sysctl', ['-n', 'kern.bootsessionuuid'])?.trim() ?? ''
}

/**
 * Lists the open files or sockets that all of these `lsof` options select. A socket's name is its address, such as `*:80`. The list has
 * only processes that this user can see, and is empty if `lsof` cannot be run.
 */
export async function listOpenFilesWithLsof(
  selection: readonly string[]
): Promise<Array<{ pid: number; name: string }>> {
  const options = { env: { PATH: systemPath() }, maxBuffer: outputBytesMax, timeout: lsofTimeoutMs }
  // Ignore the exit code. It is 1 as soon as one of the selected files is not open.
  const output = await new Promise<string>(resolve =>
    execFile('lsof', ['-nPw', '-Fpfn', '-a', ...selection], options, (_error, stdout) => resolve(stdout))
  )
  return output.split(/^p/m).flatMap(ofProcess =>
    // Only real file descriptors have a number. The others are named `cwd`, `txt` and so on.
    Array.from(ofProcess.matchAll(/^f\d+.*\nn(.*)$/gm), ([, name = '']) => ({ pid: parseInt(ofProcess), name }))
  )
}

/** Lists the TCP ports on which these processes listen. */
export async function listTcpPortsWithLsof(pids: readonly number[]): Promise<number[]> {
  if (pids.length === 0) return []
  const sockets = await listOpenFilesWithLsof(['-p', pids.join(), '-iTCP', '-sTCP:LISTEN'])
  return sockets.map(({ name }) => Number(name.slice(name.lastIndexOf(':') + 1)))
}

/** @param flags must be the first argument and have no dash, because `-e` selects all processes */
function readCommandColumn(flags: 'ww' | 'eww', pids: readonly number[]): Map<number, string> {
  if (pids.length === 0) return new Map()
  const output = runTool('ps', [flags, '-p', pids.join(), ...toColumnOptions('pid', 'command')]) ?? ''
  return new Map(Array.from(output.matchAll(/^ *(\d+) (.*)$/gm), ([, pid, text = '']) => [Number(pid), text]))
}

/** Gives each column its own option, because BSD's `ps` reads everything after `=` as the column's heading. */
function toColumnOptions(...names: readonly string[]): string[] {
  return names.flatMap(name => ['-o', `${name}=`])
}

/** Returns the output of a tool, with dates in English and in UTC. Undefined if the tool could not start, or was killed. */
function runTool(name: string, args: readonly string[]): string | undefined {
  const env = { PATH: systemPath(), LC_ALL: 'C', TZ: 'UTC0' }
  // Detach the tool, so that Ctrl-C in the peer's terminal does not kill it.
  const options = { env, encoding: 'utf8', maxBuffer: outputBytesMax, detached: true } as const
  const { status, stdout } = spawnSync(name, args, options)
  return status === null ? undefined : stdout
}
