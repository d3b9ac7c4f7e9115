// Reads the list of processes, from /proc on Linux. Elsewhere, the functions ask the system's tools (bsd-tools.ts), or find nothing if only
// a sandbox needs them.

import { readdirSync, readFileSync } from 'node:fs'
import { lstat, readdir, readFile, readlink } from 'node:fs/promises'
import { constants } from 'node:os'
import { dirname, isAbsolute } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { isInsideFolder } from '@instar/disk'
import {
  listOpenFilesWithLsof,
  listProcessesWithPs,
  readBootIdWithSysctl,
  readCommandLinesWithPs,
  selectByEnvironmentWithPs,
  type ProcessEntry
} from './bsd-tools.js'

export type { ProcessEntry }

/** Whether this system describes its processes in /proc. */
export const hasProcFileSystem = process.platform === 'linux'
const descriptorsPerBatch = 200

/** Lists the running processes. Undefined if the system has no /proc, and does not let the peer run `ps`. */
export function listProcesses(): ProcessEntry[] | undefined {
  if (!hasProcFileSystem) return listProcessesWithPs()
  return readdirSync('/proc').flatMap(name => (/^\d+$/.test(name) ? (findProcessEntry(Number(name)) ?? []) : []))
}

/** Returns `undefined` if the process does not exist or has ended. */
export function findProcessEntry(pid: number): ProcessEntry | undefined {
  if (!hasProcFileSystem) return listProcessesWithPs(pid)?.[0]
  // Read as UTF-8, which Node reads twice as fast as Latin-1. Speed matters, because the peer must list all processes before it can stop a program.
  const stat = readProc(`${pid}/stat`, 'utf8')
  if (stat === '') return undefined
  const fields = splitProcStatFields(stat)
  // The zombie state in /proc describes only the main thread. Other threads may still run and hold file locks, so check the thread count too.
  const hasEnded = (fields[0] === 'Z' || fields[0] === 'X') && Number(fields[17]) <= 1
  if (hasEnded) return undefined
  const isSuspended = fields[0] === 'T'
  return { pid, parent: Number(fields[1]), session: Number(fields[3]), startTicks: Number(fields[19]), isSuspended }
}

/** Returns the command line of a process. Without /proc, an argument that contains spaces is split. */
export function readCommandLine(pid: number): string[] {
  if (hasProcFileSystem) return readProc(`${pid}/cmdline`, 'utf8').split('\0')
  return readCommandLinesWithPs([pid]).get(pid)?.split(' ') ?? []
}

/** Selects the processes whose environment has this entry, written as `NAME=value`. */
export function selectByEnvironment(pids: readonly number[], entry: string): number[] {
  if (!hasProcFileSystem) return selectByEnvironmentWithPs(pids, entry)
  return pids.filter(pid => readProc(`${pid}/environ`).split('\0').includes(entry))
}

/** Lists the processes that the main thread of a process has started, oldest first. */
export function listChildPids(pid: number): number[] {
  if (!hasProcFileSystem) return (listProcesses() ?? []).flatMap(each => (each.parent === pid ? each.pid : []))
  return readProc(`${pid}/task/${pid}/children`).split(' ').filter(Boolean).map(Number)
}

/** Lists the children of a process, their children, and so on. */
export function listDescendantPids(pid: number): number[] {
  return listChildPids(pid).flatMap(child => [child, ...listDescendantPids(child)])
}

/** Returns the inode numbers of all files that these processes can write to. Undefined if the system hides some of them. */
export async function findInodesOpenForWriting(pids: readonly number[]): Promise<Set<number> | undefined> {
  const inodes = new Set<number>()
  try {
    for (const pid of pids) {
      for (const [i, descriptor] of (unlessProcessExited(() => readdirSync(`/proc/${pid}/fdinfo`)) ?? []).entries()) {
        if (i % descriptorsPerBatch === 0) await nextTurn()
        const info = unlessProcessExited(() => readFileSync(`/proc/${pid}/fdinfo/${descriptor}`, 'utf8'))
        if (info === undefined) continue
        // Give up in two cases. The inode number is missing before Linux 5.14. And an io_uring can have registered files, which cannot be
        // listed because they have no file descriptor.
        const [, inode] = /^ino:\s+(\d+)$/m.exec(info) ?? []
        if (inode === undefined || /^UserFiles:\s+[1-9]/m.test(info)) return undefined
        if (!/^flags:\s+\d*[04]$/m.test(info)) inodes.add(Number(inode))
      }
      const maps = readProc(`${pid}/maps`, 'utf8')
      // If the main thread has exited while other threads still run, /proc shows no file descriptors and an empty memory map. The process's
      // open files are then unknown.
      if (maps === '' && findProcessEntry(pid) !== undefined) return undefined
      for (const [, inode] of maps.matchAll(/^\S+ .w.s \S+ \S+ (\d+)/gm)) inodes.add(Number(inode))
    }
    return inodes
  } catch {
    // The open files cannot be listed, because a process belongs to another user or too many files are open.
    return undefined
  }
}

/** Lists the paths that these processes have open for writing, as they see them in their sandbox. Skips what the peer may not read. */
export async function listPathsOpenForWriting(pids: readonly number[]): Promise<string[]> {
  const paths = new Set<string>()
  for (const pid of pids)
    for (const descriptor of await readdir(`/proc/${pid}/fd`).catch(() => [])) {
      const link = `/proc/${pid}/fd/${descriptor}`
      const path = await readlink(link).catch(() => '')
      // The permissions of the link show how the file was opened.
      const stats = isAbsolute(path) ? await lstat(link).catch(() => undefined) : undefined
      if (stats !== undefined && (stats.mode & 0o200) !== 0) paths.add(path)
    }
  return [...paths]
}

/**
 * Finds a file inside a folder that some process has open. Processes that have ended, or that this user cannot see, are skipped.
 * @param folder a path without symbolic links
 */
export async function findOpenFileInside(folder: string): Promise<{ pid: number; name: string } | undefined> {
  if (!hasProcFileSystem) return (await listOpenFilesWithLsof(['+D', folder])).find(each => each.name !== folder)
  const list = (path: string): Promise<string[]> => readdir(path).catch(() => [])
  for (const pid of (await list('/proc')).filter(name => /^\d+$/.test(name))) {
    const open = (await list(`/proc/${pid}/fd`)).map(fd => readlink(`/proc/${pid}/fd/${fd}`).catch(() => ''))
    const name = (await Promise.all(open)).find(each => isAbsolute(each) && isInsideFolder(folder, dirname(each)))
    if (name !== undefined) return { pid: Number(pid), name }
  }
  return undefined
}

/** Whether a server in the peer's network namespace listens on this port at all addresses. */
export async function isListeningAtAllAddresses(protocol: 'tcp' | 'udp', port: number): Promise<boolean> {
  if (!hasProcFileSystem)
    return (await listOpenFilesWithLsof([`-i${protocol}:${port}`])).some(each => each.name === `*:${port}`)
  const tables = await Promise.all(['', '6'].map(v => readFile(`/proc/net/${protocol}${v}`, 'latin1').catch(() => '')))
  const line = new RegExp(`: 0+:0*${port.toString(16)} 0+:0000 ${protocol === 'udp' ? '07' : '0A'} `, 'i')
  return tables.some(table => line.test(table))
}

/** Lists the listening TCP sockets in the network namespace of a process. */
export function listTcpListeners(pid: number): Array<{ port: number; inode: number; isLoopback: boolean }> {
  const table = readProc(`${pid}/net/tcp`) + readProc(`${pid}/net/tcp6`)
  return Array.from(table.matchAll(/: (\w+):(\w+) \S+ 0A(?: +\S+){5} +(\d+)/g), ([, address = '', port, inode]) => ({
    port: Number(`0x${port}`),
    inode: Number(inode),
    isLoopback: /^((0{16}FFFF0000)?\w{6}7F|0{25}10{6})$/.test(address)
  }))
}

/**
 * Whether a process has a handler for a signal, or is waiting for that signal. Linux delivers a signal to PID 1 of a container only in
 * these two cases.
 */
export function isSignalHandled(pid: number, signal: NodeJS.Signals): boolean {
  const masks = readProc(`${pid}/status`).match(/(?<=^Sig(Cgt|Blk):\t)\w+/gm) ?? []
  const bit = 1n << BigInt(constants.signals[signal] - 1)
  return masks.some(mask => (BigInt(`0x${mask}`) & bit) !== 0n) || readProc(`${pid}/wchan`).includes('sigtimedwait')
}

function unlessProcessExited<T>(read: () => T): T | undefined {
  try {
    return read()
  } catch (thrown) {
    if (['ENOENT', 'ESRCH'].includes((thrown as NodeJS.ErrnoException).code ?? '')) return undefined
    throw thrown
  }
}

let bootId: string | undefined

/** Returns an id that changes each time the machine starts. It is empty on systems other than Linux and macOS. */
export function readBootId(): string {
  return (bootId ??= hasProcFileSystem ? readProc('sys/kernel/random/boot_id').trim() : readBootIdWithSysctl())
}

/** Returns the text of a file below /proc. The text is empty if the process has ended or belongs to another user. */
export function readProc(path: string, encoding: 'latin1' | 'utf8' = 'latin1'): string {
  try {
    return readFileSync(`/proc/${path}`, encoding)
  } catch (thrown) {
    if (['ENOENT', 'ESRCH', 'EACCES', 'EPERM'].includes((thrown as NodeJS.ErrnoException).code ?? '')) return ''
    throw thrown
  }
}

/**
 * Splits the text of a `/proc/<pid>/stat` file. The result begins with the third field, the state of the process. The second field is the
 * program's name in parentheses, which can contain any characters.
 */
export function splitProcStatFields(stat: string): readonly string[] {
  return stat.slice(stat.lastIndexOf(')') + 2).split(' ')
}

/**
 * Kills a host and the helper processes that the author's code has started. Does nothing if all of them have exited. Also does nothing if
 * the host is not the leader of a process group, which is the case in a sandbox.
 */
export function killHostAndHelpers(hostPid: number): void {
  // `kill` would interpret -0 as the caller's own process group, and -1 as all processes.
  if (hostPid <= 1) return
  // Kill the host's process group last, because the host itself may be the process that runs this function.
  for (const target of [...listHelperPids(hostPid), -hostPid])
    try {
      process.kill(target, 'SIGKILL')
    } catch {
      // The process has already exited, or the process group does not exist.
    }
}

/**
 * Lists the processes in the session of a host process, except the host itself. The host's process group would not be enough, because some
 * processes leave it, such as those started by `timeout`.
 */
function listHelperPids(hostPid: number): number[] {
  // Without /proc, sessions are unknown.
  if (!hasProcFileSystem) return []
  try {
    return (listProcesses() ?? []).flatMap(({ pid, session }) => (session === hostPid && pid !== hostPid ? [pid] : []))
  } catch {
    // A host process that runs a rehearsal cannot read the process list. Such a host has no helper processes anyway.
    return []
  }
}
