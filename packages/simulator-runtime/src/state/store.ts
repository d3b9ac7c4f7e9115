import { type Database, type Snapshot, syncOlderLogs } from '@instar/disk/level'
import { toBytes, Layer, type ByteKey } from './layer.js'

/**
 * The stored state at one point in time, shared by queries. The queries read the live database until the next write. After that, they read
 * a snapshot that was taken just before the write.
 */
export interface Epoch {
  readers: number
  snapshot: Snapshot | undefined
  over: boolean
}

interface StoreOptions {
  readonly sync: boolean
  readonly onBroken: (error: unknown) => void
  /** Called with each batch once it is as durable as the class requires, and queries can see it. */
  readonly onStored?: (layer: Layer) => void
}

interface Waiter {
  readonly done: () => void
  readonly failed: (error: unknown) => void
}

/**
 * Stores the writes of commands (§9). While one batch is being written, the writes of later commands accumulate for the next batch.
 * Commands also see writes that are not stored yet. A command is acknowledged once its batch has the durability that the class requires.
 */
export class Store {
  readonly db: Database
  readonly #options: StoreOptions
  #pending = new Layer()
  #pendingWaiters: Waiter[] = []
  #flushing: Layer | undefined
  #epoch: Epoch = newEpoch()
  #scheduled = false
  #broken: { readonly error: unknown } | undefined
  readonly #idle: Array<() => void> = []
  readonly #listeners = new Set<(layer: Layer) => void>()
  /** True if the next batch must be synced, even if the class does not require it. */
  #syncNext = false
  #asidesCount = 0
  /** True if a background write has run since the last batch began. Such a write may be unsynced, even if the class requires synced writes. */
  #hasWrittenAside = false
  commits = 0

  constructor(db: Database, options: StoreOptions) {
    this.db = db
    this.#options = options
  }

  /** Writes that are not in the database yet, the earliest first. */
  layers(): readonly Layer[] {
    return this.#flushing === undefined ? [this.#pending] : [this.#flushing, this.#pending]
  }

  /** The writes that wait for the next batch. Only the store may change them. */
  get nextBatch(): Layer {
    return this.#pending
  }

  /** Returns the value that the next command would read. */
  read(key: ByteKey): Buffer | undefined {
    const pending = this.#pending.get(key)
    if (pending !== undefined) return pending ?? undefined
    const flushing = this.#flushing?.get(key)
    if (flushing !== undefined) return flushing ?? undefined
    return this.db.getSync(toBytes(key))
  }

  /** Calls `listener` with the writes of each command, before the next command begins. Returns a function that removes the listener. */
  onCommit(listener: (layer: Layer) => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  /** Like {@link commit}, but always syncs the writes to the disk before it resolves. */
  commitDurably(layer: Layer): Promise<void> {
    this.#syncNext = true
    return new Promise((resolve, reject) => this.commit(layer, resolve, reject))
  }

  /** Like {@link commit}, but resolves with whether the writes were stored. */
  tryCommit(layer: Layer): Promise<boolean> {
    return new Promise(resolve =>
      this.commit(
        layer,
        () => resolve(true),
        () => resolve(false)
      )
    )
  }

  /** Like {@link commitDurably}, but resolves with whether the writes were stored. */
  tryCommitDurably(layer: Layer): Promise<boolean> {
    this.#syncNext = true
    return this.tryCommit(layer)
  }

  /** Accepts the writes of a command. Calls `done` when they are stored and queries can see them. */
  commit(layer: Layer, done: () => void, failed: (error: unknown) => void): void {
    if (this.#broken !== undefined) {
      failed(this.#broken.error)
      return
    }
    const nothingOpen = this.#flushing === undefined && this.#pendingWaiters.length === 0
    if (layer.entries.size === 0 && nothingOpen) {
      done()
      return
    }
    for (const listener of this.#listeners) listener(layer)
    this.#pending.absorb(layer)
    this.#pendingWaiters.push({ done, failed })
    if (this.#flushing !== undefined || this.#scheduled) return
    // Wait for the end of this turn of the event loop, so that several commands share one batch.
    this.#scheduled = true
    setImmediate(() => {
      this.#scheduled = false
      this.#flush()
    })
  }

  /**
   * Runs a background write to entries that are not in use yet. If the write fails, the store refuses all further commands. The failed
   * write may have left a damaged record in LevelDB's log, which would make LevelDB lose all later records.
   */
  async aside<T>(write: () => Promise<T>): Promise<T> {
    if (this.#broken !== undefined) throw this.#broken.error
    this.#asidesCount++
    this.#hasWrittenAside = true
    try {
      return await write()
    } catch (error) {
      this.#break(error)
      throw error
    } finally {
      this.#asidesCount--
    }
  }

  /** Returns the current read epoch, through which a query sees a consistent state. The caller must pass it to `release` afterwards. */
  acquire(): Epoch {
    this.#epoch.readers++
    return this.#epoch
  }

  release(epoch: Epoch): void {
    epoch.readers--
    if (epoch.over && epoch.readers === 0) closeSnapshot(epoch)
  }

  get broken(): boolean {
    return this.#broken !== undefined
  }

  async idle(): Promise<void> {
    if (this.#flushing === undefined && !this.#scheduled) return
    await new Promise<void>(resolve => this.#idle.push(resolve))
  }

  #flush(): void {
    const layer = this.#pending
    const waiters = this.#pendingWaiters
    this.#pending = new Layer()
    this.#pendingWaiters = []
    this.#flushing = layer
    const epoch = this.#epoch
    // Queries that begin before the batch is written must read the previous state.
    epoch.snapshot ??= this.db.snapshot()
    this.#write(layer).then(
      () => {
        this.#flushing = undefined
        // If another write has failed in the meantime, fail this batch too, because LevelDB may lose it.
        if (this.#broken !== undefined) return this.#break(this.#broken.error, waiters)
        if (layer.entries.size > 0) this.commits++
        this.#epoch = newEpoch()
        epoch.over = true
        if (epoch.readers === 0) closeSnapshot(epoch)
        if (this.#pendingWaiters.length > 0) this.#flush()
        for (const waiter of waiters) waiter.done()
        this.#options.onStored?.(layer)
        this.#notifyIdle()
      },
      (error: unknown) => {
        this.#flushing = undefined
        this.#break(error, waiters)
      }
    )
  }

  /** Refuses all further writes, because the contents of the disk are unknown. Queries continue to work with the last snapshot. */
  #break(error: unknown, flushed: readonly Waiter[] = []): void {
    const isNews = this.#broken === undefined
    this.#broken ??= { error }
    const lost = [...flushed, ...this.#pendingWaiters]
    this.#pending = new Layer()
    this.#pendingWaiters = []
    for (const waiter of lost) waiter.failed(error)
    if (isNews) this.#options.onBroken(error)
    this.#notifyIdle()
  }

  async #write(layer: Layer): Promise<void> {
    if (layer.entries.size === 0) return
    const sync = this.#options.sync || this.#syncNext
    this.#syncNext = false
    const followsUnsynced = !this.#options.sync || this.#hasWrittenAside
    this.#hasWrittenAside = this.#asidesCount > 0
    // Pass no options if possible, because `level` copies them into every operation, which is slow.
    await this.db.batch(toOperations(layer), sync ? { sync } : {})
    if (sync && (followsUnsynced || this.#hasWrittenAside)) await syncOlderLogs(this.db)
  }

  #notifyIdle(): void {
    if (this.#flushing === undefined) for (const resolve of this.#idle.splice(0)) resolve()
  }
}

type Operation = { type: 'put'; key: Buffer; value: Buffer } | { type: 'del'; key: Buffer }

function toOperations(layer: Layer): Operation[] {
  const operations: Operation[] = []
  for (const [key, value] of layer.entries) {
    operations.push(value === null ? { type: 'del', key: toBytes(key) } : { type: 'put', key: toBytes(key), value })
  }
  return operations
}

function newEpoch(): Epoch {
  return { readers: 0, snapshot: undefined, over: false }
}

function closeSnapshot(epoch: Epoch): void {
  // Ignore a failure, because nothing depends on closing the snapshot.
  void epoch.snapshot?.close().catch(() => undefined)
  epoch.snapshot = undefined
}

/**
 * Writes the buffered changes in one batch, bypassing the queue of a {@link Store}. A power cut can undo this write until a later write is
 * synced.
 */
export async function writeLayer(db: Database, layer: Layer): Promise<void> {
  await db.batch(toOperations(layer))
}

/** Writes the buffered changes in one synced batch, bypassing the queue of a {@link Store}. */
export async function writeLayerSynced(db: Database, layer: Layer): Promise<void> {
  await db.batch(toOperations(layer), { sync: true })
  await syncOlderLogs(db)
}
