// Makes a file equal to another one, and writes only the blocks that differ. That leaves little to sync for a large database, and keeps the
// holes of a sparse file.
//
// Linux does not report which blocks have changed, so a changed database is read completely while calls are paused. Threads share that
// work.

import { once } from 'node:events'
import { closeSync, fstatSync, openSync } from 'node:fs'
import { truncate } from 'node:fs/promises'
import { availableParallelism } from 'node:os'
import { Worker } from 'node:worker_threads'
import { syncPath } from '@instar/disk'
import { cancelFileComparison, writeDifferingBlocks, type FileComparisonJob } from './compare-parts.js'

export interface WriteDifferencesInit {
  readonly source: Buffer
  readonly target: Buffer
  /** The size in bytes that the target must have afterwards. */
  readonly size: number
  /** Set it if calls are paused, and the disk is local. The copy then uses synchronous I/O, which is about three times as fast. */
  readonly isUrgent: boolean
  /** Whether the caller will sync the target. An urgent copy then starts to flush it early. */
  readonly isDurable: boolean
  /** Threads that speed up an urgent copy of a large file. An earlier copy that is not urgent starts them, so that they are ready. */
  readonly threads?: CompareThreadPool | undefined
  /** A callback that runs after each MiB, so that the caller can yield to other work. */
  readonly rest: () => Promise<void>
}

/** The smallest file for which threads are used. A smaller file takes only a few milliseconds. */
const parallelBytesMin = 16 * 1024 * 1024
/** More threads would not help, because memory bandwidth is the limit. */
const threadsMax = 3

/** Makes the target equal to the source by writing only the blocks that differ. Returns whether it has changed the target. */
export async function writeFileDifferences(init: WriteDifferencesInit): Promise<boolean> {
  const files: number[] = []
  try {
    files.push(openSync(init.source, 'r'))
    files.push(openSync(init.target, 'r+'))
    const [{ size, isUrgent }, [source = 0, target = 0]] = [init, files]
    const sizeBefore = fstatSync(target).size
    if (sizeBefore !== size) await truncate(init.target, size)
    return (
      (await compareAndWrite(init, { source, target, size, isEmpty: sizeBefore === 0, isUrgent })) ||
      sizeBefore !== size
    )
  } finally {
    for (const file of files) closeSync(file)
  }
}

async function compareAndWrite(init: WriteDifferencesInit, files: Omit<FileComparisonJob, 'begun'>): Promise<boolean> {
  const { isUrgent, isDurable, rest } = init
  const threads = init.size < parallelBytesMin ? undefined : init.threads
  if (!isUrgent) threads?.start()
  const comparison = { ...files, begun: new Int32Array(new (threads ? SharedArrayBuffer : ArrayBuffer)(4)) }
  const helping = Promise.all(isUrgent ? (threads?.help(comparison) ?? []) : [])
  let [flushed, isFlushing] = [Promise.resolve(), false]
  const between = (isWritten: boolean): Promise<void> => {
    if (!isUrgent || !isDurable || !isWritten || isFlushing) return rest()
    // Flush in the background while the comparison continues. Linux reports a failed write only once, so after a failed flush no further
    // flush starts, and `flushed` keeps the error.
    isFlushing = true
    flushed = syncPath(init.target)
    flushed.then(
      () => (isFlushing = false),
      () => undefined
    )
    return rest()
  }
  const isWritten = await writeDifferingBlocks(comparison, between).finally(async () => {
    cancelFileComparison(comparison)
    await helping
    await flushed
  })
  const results = await helping
  // A thread that has failed may have left its part unfinished.
  if (results.includes('failed')) await compareAndWrite({ ...init, threads: undefined }, files)
  return isWritten || results.some(each => each !== false)
}

/** Threads for `writeFileDifferences`, which work on one file at a time. Call `close` in the end. */
export class CompareThreadPool {
  readonly #count: number
  #all: Worker[] | undefined
  readonly #ready = new Set<Worker>()

  constructor(count = Math.min(threadsMax, availableParallelism() - 1)) {
    this.#count = count
  }

  /** Starts the threads, unless they have been started. If a thread fails to start, the comparison runs without it. */
  start(): void {
    if (this.#all !== undefined) return
    this.#all = []
    try {
      while (this.#all.length < this.#count) {
        const thread = new Worker(new URL('../../dist/files/compare-thread.js', import.meta.url), { execArgv: [] })
        this.#all.push(thread)
        thread.once('message', () => this.#ready.add(thread)).on('error', () => this.#ready.delete(thread))
        thread.unref()
      }
    } catch {
      // The machine cannot start another thread.
    }
  }

  /**
   * Sends a comparison to all ready threads, and returns one promise for each thread. The promise resolves to whether the thread has
   * written any block, or to `failed`. It never rejects.
   */
  help(comparison: FileComparisonJob): Array<Promise<boolean | 'failed'>> {
    return Array.from(this.#ready, thread => {
      thread.postMessage(comparison)
      return once(thread, 'message').then(
        ([result]) => result as boolean | 'failed',
        () => 'failed' as const
      )
    })
  }

  /** Terminates the threads in the background. No `writeFileDifferences` may be in progress. */
  close(): void {
    for (const thread of this.#all ?? []) void thread.terminate()
    this.#ready.clear()
  }
}
