import { invariant, type StateMeta } from '@instar/core'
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
import { sampleEntries, type KeyRange } from './sample-entries.js'

export interface CopyInit extends Pick<BackgroundBuildInit, 'store' | 'calls' | 'signal'> {
  /** The directory of the state. `to` is the directory of the copy and must not exist yet. */
  readonly from: string
  readonly to: string
  readonly onProgress: (progress: CopyProgress) => void
  readonly sample?: SampleLimits | undefined
}

/** The limits of a partial copy. The copy ends when it reaches one of them. */
export interface SampleLimits {
  readonly entriesMax: number
  readonly bytesMax: number
  readonly durationMsMax: number
}

/** How much of the state has been copied so far. */
export interface CopyProgress {
  readonly entries: number
  readonly bytes: number
}

/** Describes a finished copy of a state. */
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

async function copyEntries(init: CopyInit, snapshot: Snapshot, copy: Database, { spaces }: StateMeta) {
  const progress = { entries: 0, bytes: 0 }
  const pace = new Pace(init)
  const prefixes = [...new Set(listSpaces(spaces))].sort().map(prefixOf)
  const ranges = prefixes.map(prefix => ({ gte: toBytes(prefix), lt: toBytes(afterPrefix(prefix)) }))
  const parts = (init.sample === undefined ? listInOrder : sampleEntries)(init.store.db, snapshot, ranges)
  const { entriesMax = Infinity, bytesMax = Infinity, durationMsMax = Infinity } = init.sample ?? {}
  const endMs = performance.now() + durationMsMax
  const copyPart = async (): Promise<boolean> => {
    const { done, value: part } = await parts.next()
    if (done === true) return false
    await copy.batch(part.map(([key, value]) => ({ type: 'put', key, value })))
    progress.entries += part.length
    for (const [key, value] of part) progress.bytes += key.byteLength + value.byteLength
    return progress.entries < entriesMax && progress.bytes < bytesMax && performance.now() < endMs
  }
  try {
    for (let hasMore = true; hasMore;) {
      hasMore = await pace.onDisk(copyPart)
      init.onProgress({ ...progress })
      await pace.rest()
      init.signal.throwIfAborted()
    }
  } finally {
    await parts.return()
  }
  return progress
}

/** Returns entries in the order of their keys, so that the new database does not have to sort them again. */
async function* listInOrder(db: Database, snapshot: Snapshot, ranges: readonly KeyRange[]) {
  for (const range of ranges) {
    const iterator = db.iterator({ ...range, snapshot, highWaterMarkBytes: bytesAtOnce } as KeyRange)
    try {
      for (let part; (part = await iterator.nextv(entriesAtOnce)).length > 0;) yield part
    } finally {
      await iterator.close()
    }
  }
}
