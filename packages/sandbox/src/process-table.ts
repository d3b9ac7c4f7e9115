// Reads Linux's list of processes. On a system without /proc, the list is empty.

import { readdirSync, readFileSync } from 'node:fs'
import { constants } from 'node:os'
import { setImmediate as nextTurn } from 'node:timers/promises'

export interface ProcessEntry {
  readonly pid: number
  readonly parent: number
  readonly session: number
  /** When the process started, in clock ticks since boot. This distinguishes two processes that got the same id. */
  readonly startTicks: number
}

export const hasProcessTable = process.platform === 'linux'
const descriptorsPerBatch = 200

export function listProcesses(): ProcessEntry[] {
  if (!hasProcessTable) return []
  return readdirSync('/proc').flatMap(name => (/^\d+$/.test(name) ? (findProcessEntry(Number(name)) ?? []) : []))
}

/** Returns `undefined` if the process does not exist or has ended. */
export function findProcessEntry(pid: number): ProcessEntry | undefined {
  // Read as UTF-8, which Node does twice as fast. Speed matters, because stopping a program waits for the list of all processes.
  const stat = readProc(`${pid}/stat`, 'utf8')
  if (stat === '') return undefined
  const fields = splitProcStatFields(stat)
  // The zombie state applies only to the main thread. Check the thread count too, because other threads may still hold file locks.
  const hasEnded = (fields[0] === 'Z' || fields[0] === 'X') && Number(fields[17]) <= 1
  if (hasEnded) return undefined
  return { pid, parent: Number(fields[1]), session: Number(fields[3]), startTicks: Number(fields[19]) }
}

/** Lists the processes that the main thread of a process has started, oldest first. */
export function listChildPids(pid: number): number[] {
  return readProc(`${pid}/task/${pid}/children`).split(' ').filter(Boolean).map(Number)
}

/** Lists the children of a process, their children, and so on. */
export function listDescendantPids(pid: number): number[] {
  return listChildPids(pid).flatMap(child => [child, ...listDescendantPids(child)])
}

/** Returns the inode numbers of all files that these processes can write to. Undefined if the system hides some of them. */
export async function findWritableInodes(pids: readonly number[]): Promise<Set<number> | undefined> {
  const inodes = new Set<number>()
  try {
    for (const pid of pids) {
      for (const [i, descriptor] of (unlessProcessExited(() => readdirSync(`/proc/${pid}/fdinfo`)) ?? []).entries()) {
        if (i % descriptorsPerBatch === 0) await nextTurn()
        const info = unlessProcessExited(() => readFileSync(`/proc/${pid}/fdinfo/${descriptor}`, 'utf8'))
        if (info === undefined) continue
        // Give up if the inode is missing, as before Linux 5.14, or if an io_uring has registered files, which have no descriptor.
        const [, inode] = /^ino:\s+(\d+)$/m.exec(info) ?? []
        if (inode === undefined || /^UserFiles:\s+[1-9]/m.test(info)) return undefined
        if (!/^flags:\s+\d*[04]$/m.test(info)) inodes.add(Number(inode))
      }
      const maps = readProc(`${pid}/maps`, 'utf8')
      // The descriptor list and the memory map are also empty if only the main thread has exited. The open files are then unknown.
      if (maps === '' && findProcessEntry(pid) !== undefined) return undefined
      for (const [, inode] of maps.matchAll(/^\S+ .w.s \S+ \S+ (\d+)/gm)) inodes.add(Number(inode))
    }
    return inodes
  } catch {
    // A process belongs to another user, or too many files are open.
    return undefined
  }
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

/** Whether a process has a handler for a signal, or waits for it. Linux does not deliver any other signal to PID 1 of a container. */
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

/** Returns an id that changes each time the machine starts. */
export function bootId(): string {
  return readProc('sys/kernel/random/boot_id').trim()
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
 * Kills a host process and the helper processes that its code has started. Does nothing if none of them is left, or if the host does not
 * lead a process group, as in a sandbox.
 */
export function killHostAndHelpers(hostPid: number): void {
  // `kill` would interpret -0 as the caller's own process group, and -1 as all processes.
  if (hostPid <= 1) return
  // The host's group comes last, because the host itself may be the caller.
  for (const target of [...listHelperPids(hostPid), -hostPid])
    try {
      process.kill(target, 'SIGKILL')
    } catch {
      // The process has ended, or there is no such group.
    }
}

/** Lists the other processes of the host's session. Some of them, such as those under `timeout`, have left the host's process group. */
function listHelperPids(hostPid: number): number[] {
  try {
    return listProcesses().flatMap(({ pid, session }) => (session === hostPid && pid !== hostPid ? [pid] : []))
  } catch {
    // The host of a rehearsal cannot read the list of processes, and has no helpers.
    return []
  }
}
