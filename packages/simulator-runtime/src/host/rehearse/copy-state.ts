import { closing, invariant, type StateMeta } from '@instar/core'
import type { BackgroundBuildInit } from '../build/background-build.js'
import { rest, restFactor } from '../build/rest.js'
import { openDatabase } from '../open/database.js'
import { markDirectory, putMeta, readMeta } from '../open/meta.js'
import { listSpaces, prefixOf } from '../open/spaces.js'
import type { ProgramControl } from '../program/program-request.js'
import { Layer, toBytes } from '../state/layer.js'
import type { Database, Snapshot } from '../state/merged-entries.js'
import { toOperations } from '../state/store.js'
import { afterPrefix } from '../state/view.js'
import { copyDirectories, type Pace } from './copy-directories.js'

export interface CopyInit extends Pick<BackgroundBuildInit, 'store' | 'lane' | 'calls' | 'signal'> {
  readonly programs: ProgramControl | undefined
  /** The directory of the state. `to` is the directory of the copy and must not exist yet. */
  readonly from: string
  readonly to: string
  readonly onProgress: (progress: CopyProgress) => void
}

/** How much of the state has been copied so far. */
export interface CopyProgress {
  readonly entries: number
  readonly files: number
  readonly bytes: number
}

/** Describes a complete copy of a state. */
export interface CopiedState extends CopyProgress {
  readonly meta: StateMeta
}

/** The copy pauses after this many entries or bytes. */
const entriesAtOnce = 256
const bytesAtOnce = 128 * 1024

/**
 * Copies the current state while calls continue. The database is read from a snapshot, in small chunks with pauses. Files have no
 * snapshots, so changed files are recopied in rounds, and the final round blocks commands. Sessions and the outbox are skipped, because the
 * copy serves no calls.
 */
export async function copyState(init: CopyInit): Promise<CopiedState> {
  const { store, lane, signal } = init
  const progress = { entries: 0, files: 0, bytes: 0 }
  const pace: Pace = {
    signal,
    beside: async work => {
      signal.throwIfAborted()
      const before = init.calls()
      const begun = performance.now()
      await work()
      init.onProgress({ ...progress })
      await rest(performance.now() - begun, init.calls() === before ? 0 : restFactor)
      signal.throwIfAborted()
    }
  }
  const stored = await readMeta(store.db, init.from)
  invariant(stored !== undefined, 'only an open state is copied')
  const copy = await openDatabase(init.to)
  let snapshot: Snapshot | undefined
  try {
    const files = await copyDirectories({ ...init, pace, progress, spaces: namesOf(stored.meta.spaces) })
    // Block commands only if there are files to copy. A database snapshot is consistent even while commands run.
    snapshot = files === undefined ? store.db.snapshot() : await lane.alone(() => atOnce(init, files))
    const taken = await readMeta(store.db, init.from, snapshot)
    invariant(taken !== undefined, 'an open state always has a record')
    await copyEntries({ db: store.db, snapshot, copy, pace, progress }, taken.meta)
    // Remove the references to states that were not copied.
    const { before: _before, prepared: _prepared, kept: _kept, walked: _walked, unique: _unique, ...meta } = taken.meta
    const record = new Layer()
    putMeta(record, { className: taken.className, meta })
    await copy.batch(toOperations(record), { sync: true })
    await markDirectory(init.to)
    return { ...progress, meta }
  } finally {
    await snapshot?.close()
    await copy.close()
  }
}

async function atOnce({ store, signal, programs }: CopyInit, lastFiles: () => Promise<void>): Promise<Snapshot> {
  signal.throwIfAborted()
  await store.idle()
  // A program can write at any time, so suspend it. Its files are then as consistent as they would be after a crash.
  await programs?.({ action: 'suspend' })
  await lastFiles().finally(() => programs?.({ action: 'resume' }))
  return store.db.snapshot()
}

function namesOf(spaces: StateMeta['spaces']): readonly string[] {
  return [...new Set(listSpaces(spaces))].sort()
}

interface EntriesCopy {
  readonly db: Database
  readonly snapshot: Snapshot
  readonly copy: Database
  readonly pace: Pace
  readonly progress: { entries: number; bytes: number }
}

/** Copies entries in the order of their keys, so that the new database does not have to sort them again. */
async function copyEntries({ db, snapshot, copy, pace, progress }: EntriesCopy, { spaces }: StateMeta): Promise<void> {
  for (const space of namesOf(spaces)) {
    const prefix = prefixOf(space)
    const range = { gte: toBytes(prefix), lt: toBytes(afterPrefix(prefix)) }
    const iterator = db.iterator({ ...range, snapshot, highWaterMarkBytes: bytesAtOnce } as typeof range)
    await closing(iterator, async () => {
      let count = entriesAtOnce
      while (count > 0) {
        await pace.beside(async () => {
          const part = await iterator.nextv(entriesAtOnce)
          count = part.length
          if (count > 0) await copy.batch(part.map(([key, value]) => ({ type: 'put', key, value })))
          progress.entries += count
          for (const [key, value] of part) progress.bytes += key.byteLength + value.byteLength
        })
      }
    })
  }
}
