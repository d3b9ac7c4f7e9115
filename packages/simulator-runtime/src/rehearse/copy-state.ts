import { closing, invariant, type StateMeta } from '@instar/core'
import type { Database, Snapshot } from '@instar/disk/level'
import type { BackgroundBuildInit } from '../build/background-build.js'
import { rest, restFactor } from '../state/rest.js'
import { DirectoryCopy } from '../directory/copy-directory.js'
import { findDirectory, makeDirectory } from '../directory/directories.js'
import { openDatabase } from '../state/database.js'
import { markDirectory, putMeta, readMeta } from '../state/meta.js'
import { listSpaces, prefixOf } from '../state/spaces.js'
import type { ProgramControl } from '../host-types.js'
import { Layer, toBytes } from '../state/layer.js'
import { writeLayerSynced } from '../state/store.js'
import { afterPrefix } from '../state/view.js'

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
  /** How long it takes to copy the files that changed during the copy. A real upgrade does that while calls wait. */
  readonly lastRoundMs: number
  /** True if the copy lacks its last round, because the program would have been suspended for too long. */
  readonly isTorn: boolean
}

/** Reports the progress after a part of the work, and pauses if calls are arriving. */
type Pace = (tookMs: number) => Promise<void>

/** A program is suspended for the last round of a copy only if that round is expected to be shorter than this. */
export const suspendMsMax = 10_000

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
  let calls = init.calls()
  const pace: Pace = async tookMs => {
    init.onProgress({ ...progress })
    await rest(tookMs, init.calls() === calls ? 0 : restFactor)
    calls = init.calls()
    signal.throwIfAborted()
  }
  const stored = await readMeta(store.db, init.from)
  invariant(stored !== undefined, 'only an open state is copied')
  const copy = await openDatabase(init.to)
  let snapshot: Snapshot | undefined
  try {
    const files = await filesCopy(init, stored.meta.spaces.object, progress, pace)
    let lastRoundMs = (await files?.catchUp()) ?? 0
    const isTorn = init.programs !== undefined && lastRoundMs > suspendMsMax
    // Block commands only if there are files to copy. A database snapshot is consistent even while commands run.
    snapshot =
      files === undefined || isTorn
        ? store.db.snapshot()
        : await lane.alone(() => atOnce(init, async () => (lastRoundMs = await files.finish())))
    Object.assign(progress, files?.size)
    const taken = await readMeta(store.db, init.from, snapshot)
    invariant(taken !== undefined, 'an open state always has a record')
    await copyEntries({ db: store.db, snapshot, copy, pace, progress }, taken.meta)
    // Remove the references to states that were not copied.
    const { before: _before, prepared: _prepared, kept: _kept, walked: _walked, unique: _unique, ...meta } = taken.meta
    const record = new Layer()
    putMeta(record, { className: taken.className, meta })
    await writeLayerSynced(copy, record)
    await markDirectory(init.to)
    return { ...progress, meta, lastRoundMs, isTorn }
  } finally {
    await snapshot?.close()
    await copy.close()
  }
}

async function filesCopy(init: CopyInit, space: string, progress: CopyProgress, pace: Pace) {
  const from = await findDirectory(init.from, space)
  if (from === undefined) return undefined
  const copy: DirectoryCopy = new DirectoryCopy({
    from,
    to: await makeDirectory(init.to, space),
    signal: init.signal,
    isLive: true,
    rest: tookMs => {
      Object.assign(progress, copy.size)
      return pace(tookMs)
    }
  })
  return copy
}

async function atOnce({ store, signal, programs }: CopyInit, lastFiles: () => Promise<unknown>): Promise<Snapshot> {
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
        const begunMs = performance.now()
        const part = await iterator.nextv(entriesAtOnce)
        count = part.length
        if (count > 0) await copy.batch(part.map(([key, value]) => ({ type: 'put', key, value })))
        progress.entries += count
        for (const [key, value] of part) progress.bytes += key.byteLength + value.byteLength
        await pace(performance.now() - begunMs)
      }
    })
  }
}
