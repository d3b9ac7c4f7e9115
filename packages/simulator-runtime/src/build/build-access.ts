import type { Database } from '@instar/disk/level'
import type { Access, EntrySource } from '../state/access.js'
import { Layer, toBytes, type ByteKey, type KeyRange } from '../state/layer.js'
import { storedEntries, mergedEntries } from '../state/merged-entries.js'
import { writeLayerSynced } from '../state/store.js'

/** Flush to disk when this many bytes are buffered, so that a large state never has to fit into memory. */
const batchBytesMax = 1024 * 1024

/** Lets a transform read the old state, which never changes while the transform runs (R13). */
export class OldAccess implements Access {
  readonly #db: Database
  readonly #assertOpen: () => void
  readonly #onRead: (entries: number) => void
  readonly #onUnread: (error: unknown) => void

  /** @param onUnread called when a read fails. A failed read invalidates the transform's result, even if the transform catches the error. */
  constructor(
    db: Database,
    onUnread: (error: unknown) => void,
    assertOpen: () => void = () => undefined,
    onRead: (entries: number) => void = () => undefined
  ) {
    this.#db = db
    this.#assertOpen = assertOpen
    this.#onRead = onRead
    this.#onUnread = onUnread
  }

  read(key: ByteKey): Buffer | undefined {
    this.#assertOpen()
    try {
      return this.#db.getSync(toBytes(key))
    } catch (error) {
      this.#onUnread(error)
      throw error
    }
  }

  write(): void {
    throw new TypeError('a transform cannot change the old state')
  }

  entries(range: KeyRange, reverse: boolean, limit: number): EntrySource {
    return this.#watched(storedEntries(this.#db, range, { reverse, limit }))
  }

  /** Like {@link entries}, but faster for a reader that needs the whole range. */
  all(range: KeyRange): EntrySource {
    return this.#watched(storedEntries(this.#db, range))
  }

  #watched(stored: EntrySource): EntrySource {
    return {
      next: async count => {
        this.#assertOpen()
        const entries = await stored.next(count).catch((error: unknown) => {
          this.#onUnread(error)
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
export class BuildAccess implements Access {
  readonly #db: Database
  readonly #assertOpen: () => void
  readonly #write: (layer: Layer) => Promise<void>
  #gathered = new Layer()
  #gatheredBytes = 0
  #writing: { readonly layer: Layer; readonly done: Promise<void> } | undefined

  /** @param write writes changes to the disk. Default: one synced batch. */
  constructor(db: Database, assertOpen: () => void, write?: (layer: Layer) => Promise<void>) {
    this.#db = db
    this.#assertOpen = assertOpen
    // Sync every batch. Syncing only the last one would not be enough, because LevelDB can start a new log without syncing the old one.
    this.#write = write ?? (layer => writeLayerSynced(db, layer))
  }

  read(key: ByteKey): Buffer | undefined {
    this.#assertOpen()
    const gathered = this.#gathered.get(key)
    if (gathered !== undefined) return gathered ?? undefined
    const writing = this.#writing?.layer.get(key)
    if (writing !== undefined) return writing ?? undefined
    return this.#db.getSync(toBytes(key))
  }

  write(key: ByteKey, value: Buffer | null): void | Promise<void> {
    this.gather(key, value)
    return this.isFull ? this.flush() : undefined
  }

  /** Buffers a write without flushing. The caller must flush. */
  gather(key: ByteKey, value: Buffer | null): void {
    this.#assertOpen()
    this.#gathered.entries.set(key, value)
    this.#gatheredBytes += key.length + (value?.byteLength ?? 0) + 100
  }

  get isFull(): boolean {
    return this.#gatheredBytes >= batchBytesMax
  }

  /** Removes and returns the writes that are not on the disk yet. The caller must store them. */
  take(): Layer {
    const layer = this.#gathered
    this.#gathered = new Layer()
    this.#gatheredBytes = 0
    return layer
  }

  entries(range: KeyRange, reverse: boolean, limit: number): EntrySource {
    this.#assertOpen()
    const layers = this.#writing === undefined ? [this.#gathered] : [this.#writing.layer, this.#gathered]
    return mergedEntries(this.#db, layers, range, { reverse, limit })
  }

  begin(): void {
    this.#assertOpen()
  }

  end(): void {
    this.#assertOpen()
  }

  async flush(): Promise<void> {
    while (this.#writing !== undefined) await this.#writing.done
    if (this.#gathered.entries.size === 0) return
    const layer = this.take()
    const done = this.#write(layer)
    this.#writing = { layer, done }
    try {
      await done
    } finally {
      this.#writing = undefined
    }
  }
}
