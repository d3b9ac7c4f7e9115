import type { StateDatabase } from './database.js'
import type { EntryChunkIterator, StateAccess } from './access.js'
import { byteKeyToBuffer, WriteLayer, type ByteKey, type ByteKeyRange } from './write-layer.js'
import { iterateEntriesExcept, iterateMergedEntries, iterateStoredEntries } from './merged-entries.js'
import { writeBatchSynced } from './store.js'

/** Flush to disk when this many bytes are buffered, so that a large state never has to fit into memory. */
const batchBytesMax = 1024 * 1024

/** Lets a transform read the old state, which never changes while the transform runs (R13). */
export class OldStateAccessForTransform implements StateAccess {
  readonly #db: StateDatabase
  readonly #assertOpen: () => void
  readonly #onRead: (entries: number) => void
  readonly #onReadError: (error: unknown) => void

  /** @param onUnread called when a read fails. A failed read invalidates the transform's result, even if the transform catches the error. */
  constructor(
    db: StateDatabase,
    onUnread: (error: unknown) => void,
    assertOpen: () => void = () => undefined,
    onRead: (entries: number) => void = () => undefined
  ) {
    this.#db = db
    this.#assertOpen = assertOpen
    this.#onRead = onRead
    this.#onReadError = onUnread
  }

  read(key: ByteKey): Buffer | undefined {
    this.#assertOpen()
    try {
      return this.#db.getSync(byteKeyToBuffer(key))
    } catch (error) {
      this.#onReadError(error)
      throw error
    }
  }

  write(): void {
    throw new TypeError('a transform cannot change the old state')
  }

  entries(range: ByteKeyRange, reverse: boolean, limit: number): EntryChunkIterator {
    return this.#withReadHooks(iterateStoredEntries(this.#db, range, { reverse, limit }))
  }

  /** Like {@link entries}, but faster for a reader that needs the whole range. */
  all(range: ByteKeyRange, skipped?: readonly ByteKey[]): EntryChunkIterator {
    return this.#withReadHooks(iterateEntriesExcept(this.#db, range, skipped))
  }

  #withReadHooks(stored: EntryChunkIterator): EntryChunkIterator {
    return {
      next: async count => {
        this.#assertOpen()
        const entries = await stored.next(count).catch((error: unknown) => {
          this.#onReadError(error)
          throw error
        })
        this.#onRead(entries.length)
        return entries
      },
      close: () => stored.close()
    }
  }

  begin(): void {
    this.#assertOpen()
  }

  end(): void {
    this.#assertOpen()
  }
}

/** Lets a transform read and write the new state that it builds. Writes are buffered, and flushed in batches. */
export class NewStateAccessForTransform implements StateAccess {
  readonly #db: StateDatabase
  readonly #assertOpen: () => void
  readonly #write: (layer: WriteLayer) => Promise<void>
  #buffered = new WriteLayer()
  #bufferedBytes = 0
  #writing: { readonly layer: WriteLayer; readonly done: Promise<void> } | undefined

  /** @param write writes changes to the disk. Default: one synced batch. */
  constructor(db: StateDatabase, assertOpen: () => void, write?: (layer: WriteLayer) => Promise<void>) {
    this.#db = db
    this.#assertOpen = assertOpen
    // Sync every batch. Syncing only the last one would not be enough, because LevelDB can start a new log without syncing the old one.
    this.#write = write ?? (layer => writeBatchSynced(db, layer))
  }

  read(key: ByteKey): Buffer | undefined {
    this.#assertOpen()
    const gathered = this.#buffered.get(key)
    if (gathered !== undefined) return gathered ?? undefined
    const writing = this.#writing?.layer.get(key)
    if (writing !== undefined) return writing ?? undefined
    return this.#db.getSync(byteKeyToBuffer(key))
  }

  write(key: ByteKey, value: Buffer | null): void | Promise<void> {
    this.bufferWrite(key, value)
    return this.isFull ? this.flush() : undefined
  }

  /** Buffers a write without flushing. The caller must flush. */
  bufferWrite(key: ByteKey, value: Buffer | null): void {
    this.#assertOpen()
    this.#buffered.entries.set(key, value)
    this.#bufferedBytes += key.length + (value?.byteLength ?? 0) + 100
  }

  get isFull(): boolean {
    return this.#bufferedBytes >= batchBytesMax
  }

  /** Removes and returns the writes that are not on the disk yet. The caller must store them. */
  takeBuffered(): WriteLayer {
    const layer = this.#buffered
    this.#buffered = new WriteLayer()
    this.#bufferedBytes = 0
    return layer
  }

  entries(range: ByteKeyRange, reverse: boolean, limit: number): EntryChunkIterator {
    this.#assertOpen()
    const layers = this.#writing === undefined ? [this.#buffered] : [this.#writing.layer, this.#buffered]
    return iterateMergedEntries(this.#db, layers, range, { reverse, limit })
  }

  begin(): void {
    this.#assertOpen()
  }

  end(): void {
    this.#assertOpen()
  }

  async flush(): Promise<void> {
    while (this.#writing !== undefined) await this.#writing.done
    if (this.#buffered.entries.size === 0) return
    const layer = this.takeBuffered()
    const done = this.#write(layer)
    this.#writing = { layer, done }
    try {
      await done
    } finally {
      this.#writing = undefined
    }
  }
}
