import { invariant, type StateMeta } from '@instar/core'
import type { BinaryLevelDatabase, LevelSnapshot } from '@instar/disk/level'
import type { BackgroundStateBuildInit } from '../build/background-build.js'
import { BackgroundThrottle } from '../state/background-throttle.js'
import { pickMetaOfCurrentState } from '../open/meta-record.js'
import { openStateDatabase } from '../state/database.js'
import { putMetaRecord, readMetaRecord, writeStateMarkerFile } from '../state/meta.js'
import { collectReferencedKeySpaces, toKeySpacePrefix } from '../state/key-spaces.js'
import { byteKeyToBuffer, WriteLayer } from '../state/write-layer.js'
import { writeBatchSynced } from '../state/store.js'
import { toPrefixUpperBound } from '../state/view.js'
import { sampleStateEntries, type BufferKeyRange } from './sample-entries.js'

export interface StateCopyInit extends Pick<BackgroundStateBuildInit, 'store' | 'calls' | 'signal'> {
  /** `from` is the directory of the state to copy. `to` is the directory of the copy, and must not exist yet. */
  readonly from: string
  readonly to: string
  readonly onProgress: (progress: StateCopyProgress) => void
  readonly sample?: StateSampleLimits | undefined
}

/** The limits of a partial copy. The copy ends when it reaches one of them. */
export interface StateSampleLimits {
  readonly entriesMax: number
  readonly bytesMax: number
  readonly durationMsMax: number
}

/** How much of the state has been copied so far. */
export interface StateCopyProgress {
  readonly entries: number
  readonly bytes: number
}

/** Describes a finished copy of a state. */
export interface CopiedState extends StateCopyProgress {
  readonly meta: StateMeta
}

/** The copy works in chunks of at most this many entries or bytes, and pauses after each chunk. */
const entriesPerChunk = 256
const bytesPerChunk = 256 * 1024

/**
 * Copies the current state while calls continue. The database is read from a snapshot, in small chunks with pauses. Sessions and the
 * outbox are skipped, because the copy serves no calls.
 */
export async function copyState(init: StateCopyInit): Promise<CopiedState> {
  const { store } = init
  const copy = await openStateDatabase(init.to)
  const snapshot = store.db.snapshot()
  try {
    const taken = await readMetaRecord(store.db, init.from, snapshot)
    invariant(taken !== undefined, 'an open state always has a record')
    // A sample gets no indexes, because they would not match its entries. The next host builds them.
    const meta = pickMetaOfCurrentState(taken.meta, init.sample === undefined)
    const progress = await copyEntries(init, snapshot, copy, meta)
    const record = new WriteLayer()
    putMetaRecord(record, { className: taken.className, meta })
    await writeBatchSynced(copy, record)
    await writeStateMarkerFile(init.to)
    return { ...progress, meta }
  } finally {
    await snapshot.close()
    await copy.close()
  }
}

async function copyEntries(init: StateCopyInit, snapshot: LevelSnapshot, copy: BinaryLevelDatabase, meta: StateMeta) {
  const progress = { entries: 0, bytes: 0 }
  const pace = new BackgroundThrottle(init)
  const prefixes = [...collectReferencedKeySpaces(meta)].sort().map(toKeySpacePrefix)
  const ranges = prefixes.map(prefix => ({
    gte: byteKeyToBuffer(prefix),
    lt: byteKeyToBuffer(toPrefixUpperBound(prefix))
  }))
  const parts = (init.sample === undefined ? listInOrder : sampleStateEntries)(init.store.db, snapshot, ranges)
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
      hasMore = await pace.measureDiskAccess(copyPart)
      init.onProgress({ ...progress })
      await pace.pauseAfterStep()
      init.signal.throwIfAborted()
    }
  } finally {
    await parts.return()
  }
  return progress
}

/** Returns entries in the order of their keys, so that the new database does not have to sort them again. */
async function* listInOrder(db: BinaryLevelDatabase, snapshot: LevelSnapshot, ranges: readonly BufferKeyRange[]) {
  for (const range of ranges) {
    const iterator = db.iterator({ ...range, snapshot, highWaterMarkBytes: bytesPerChunk } as BufferKeyRange)
    try {
      for (let part; (part = await iterator.nextv(entriesPerChunk)).length > 0;) yield part
    } finally {
      await iterator.close()
    }
  }
}
