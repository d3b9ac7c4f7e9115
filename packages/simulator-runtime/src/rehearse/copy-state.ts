import { closing, invariant, type StateMeta } from '@instar/core'
import type { Database, Snapshot } from '@instar/disk/level'
import type { BackgroundBuildInit } from '../build/background-build.js'
import { Pace } from '../state/pace.js'
import { withoutOtherStates } from '../open/record.js'
import { openDatabase } from '../state/database.js'
import { markDirectory, putMeta, readMeta } from '../state/meta.js'
import { listSpaces, prefixOf } from '../state/spaces.js'
import { Layer, toBytes } from '../state/layer.js'
import { writeLayerSynced } from '../state/store.js'
import { afterPrefix } from '../state/view.js'

export interface CopyInit extends Pick<BackgroundBuildInit, 'store' | 'calls' | 'signal'> {
  /** The directory of the state. `to` is the directory of the copy and must not exist yet. */
  readonly from: string
  readonly to: string
  readonly onProgress: (progress: CopyProgress) => void
}

/** How much of the state has been copied so far. */
export interface CopyProgress {
  readonly entries: number
  readonly bytes: number
}

/** Describes a complete copy of a state. */
export interface CopiedState extends CopyProgress {
  readonly meta: StateMeta
}

/** The copy pauses after this many entries or bytes. */
const entriesAtOnce = 256
const bytesAtOnce = 256 * 1024

/**
 * Copies the current state while calls continue. The database is read from a snapshot, in small chunks with pauses. Sessions and the
 * outbox are skipped, because the copy serves no calls.
 */
export async function copyState(init: CopyInit): Promise<CopiedState> {
  const { store } = init
  const copy = await openDatabase(init.to)
  const snapshot = store.db.snapshot()
  try {
    const taken = await readMeta(store.db, init.from, snapshot)
    invariant(taken !== undefined, 'an open state always has a record')
    const progress = await copyEntries(init, snapshot, copy, taken.meta)
    const meta = withoutOtherStates(taken.meta)
    const record = new Layer()
    putMeta(record, { className: taken.className, meta })
    await writeLayerSynced(copy, record)
    await markDirectory(init.to)
    return { ...progress, meta }
  } finally {
    await snapshot.close()
    await copy.close()
  }
}

/** Copies entries in the order of their keys, so that the new database does not have to sort them again. */
async function copyEntries(init: CopyInit, snapshot: Snapshot, copy: Database, { spaces }: StateMeta) {
  const progress = { entries: 0, bytes: 0 }
  const pace = new Pace(init)
  for (const prefix of [...new Set(listSpaces(spaces))].sort().map(prefixOf)) {
    const range = { gte: toBytes(prefix), lt: toBytes(afterPrefix(prefix)) }
    const iterator = init.store.db.iterator({ ...range, snapshot, highWaterMarkBytes: bytesAtOnce } as typeof range)
    const copyPart = async (): Promise<number> => {
      const part = await iterator.nextv(entriesAtOnce)
      await copy.batch(part.map(([key, value]) => ({ type: 'put', key, value })))
      progress.entries += part.length
      for (const [key, value] of part) progress.bytes += key.byteLength + value.byteLength
      return part.length
    }
    await closing(iterator, async () => {
      for (let hasMore = true; hasMore;) {
        hasMore = (await pace.onDisk(copyPart)) > 0
        init.onProgress({ ...progress })
        await pace.rest()
        init.signal.throwIfAborted()
      }
    })
  }
  return progress
}
