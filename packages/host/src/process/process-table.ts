// Reads Linux's list of processes. On a system without /proc, the list is empty.

import { readdirSync, readFileSync } from 'node:fs'
import { statFields } from './proc-stat.js'

export interface ProcessEntry {
  readonly pid: number
  readonly parent: number
  readonly session: number
  /** When the process started, in clock ticks since boot. This distinguishes two processes that got the same id. */
  readonly startTicks: number
}

export const hasProcessTable = process.platform === 'linux'

export function listProcesses(): ProcessEntry[] {
  if (!hasProcessTable) return []
  return readdirSync('/proc').flatMap(name => (/^\d+$/.test(name) ? (findProcess(Number(name)) ?? []) : []))
}

/** Returns `undefined` if the process does not exist or has ended. */
export function findProcess(pid: number): ProcessEntry | undefined {
  const stat = readProc(`${pid}/stat`)
  if (stat === '') return undefined
  const fields = statFields(stat)
  // The zombie state applies only to the main thread. Check the thread count too, because other threads may still hold file locks.
  const hasEnded = (fields[0] === 'Z' || fields[0] === 'X') && Number(fields[17]) <= 1
  if (hasEnded) return undefined
  return { pid, parent: Number(fields[1]), session: Number(fields[3]), startTicks: Number(fields[19]) }
}

/** Returns an id that changes each time the machine starts. */
export function bootId(): string {
  return readProc('sys/kernel/random/boot_id').trim()
}

/** Returns the text of a file below /proc. The text is empty if the process has ended or belongs to another user. */
export function readProc(path: string): string {
  try {
    return readFileSync(`/proc/${path}`, 'latin1')
  } catch (thrown) {
    if (['ENOENT', 'ESRCH', 'EACCES', 'EPERM'].includes((thrown as NodeJS.ErrnoException).code ?? '')) return ''
    throw thrown
  }
}
