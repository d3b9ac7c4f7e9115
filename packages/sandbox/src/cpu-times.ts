// Linux counts for each thread how long it has run, and how long it was ready to run but had to wait for a CPU (the run-queue delay).

import { readdirSync } from 'node:fs'
import { hasProcFileSystem, listDescendantPids, readProc } from './process-table.js'

interface CpuTimes {
  readonly runMs: number
  readonly waitMs: number
}

/**
 * Starts to measure the CPU times of these processes and their descendants. The returned function gives the times since then, summed over
 * all threads. The wait includes that of the calling thread, which cannot notice a response while it waits. Without /proc, the times are 0.
 */
export function startCpuMeter(roots: readonly number[]): () => CpuTimes {
  if (!hasProcFileSystem) return () => ({ runMs: 0, waitMs: 0 })
  const own = `${process.pid}/task/${process.pid}`
  const readAll = () => {
    const threads = roots.flatMap(pid => [pid, ...listDescendantPids(pid)]).flatMap(listThreads)
    return new Map(threads.map(thread => [thread, readCpuTimes(thread)]))
  }
  const before = readAll()
  const ownBefore = readCpuTimes(own)
  return () => {
    const sum = { runMs: 0, waitMs: readCpuTimes(own).waitMs - ownBefore.waitMs }
    for (const [thread, { runMs, waitMs }] of readAll()) {
      sum.runMs += Math.max(0, runMs - (before.get(thread)?.runMs ?? 0))
      sum.waitMs += Math.max(0, waitMs - (before.get(thread)?.waitMs ?? 0))
    }
    return sum
  }
}

function listThreads(pid: number): string[] {
  try {
    return readdirSync(`/proc/${pid}/task`).map(thread => `${pid}/task/${thread}`)
  } catch {
    // The process has ended, so it has no threads.
    return []
  }
}

function readCpuTimes(thread: string): CpuTimes {
  const [runNs = 0, waitNs = 0] = readProc(`${thread}/schedstat`).split(' ').map(Number)
  return { runMs: runNs / 1e6, waitMs: waitNs / 1e6 }
}
