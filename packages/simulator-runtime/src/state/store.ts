import { type LevelSnapshot, syncOlderLevelLogs } from '@instar/disk/level'
import type { LevelOperation, StateDatabase } from './database.js'
import { type ByteKey, byteKeyToBuffer, WriteLayer } from './write-layer.js'

/**
 * The stored state at one point in time, shared by queries. The queries read the live database until the next write. After that, they read
 * a snapshot that was taken just before the write.
 */
export interface SharedReadSnapshot {
  readers: number
  snapshot: LevelSnapshot | undefined
  over: boolean
}

interface StateStoreOptions {
  readonly sync: boolean
  readonly onBroken: (error: unknown) => void
  /** Called with each batch once queries can see it and it is stored with the durability (`os` or `disk`) that the class requires. */
  readonly onStored?: (layer: WriteLayer) => void
}

interface Waiter {
  readonly done: () => void
  readonly failed: (error: unknown) => void
}

/**
 * Stores the writes of commands (§9). While one batch is being written, the writes of later commands accumulate for the next batch.
 * Commands also see writes that are not stored yet. A command is acknowledged once its batch has the durability that the class requires.
 */
export class StateStore {
  readonly db: StateDatabase
  readonly #options: StateStoreOptions
  #pending = new WriteLayer()
  #pendingWaiters: Waiter[] = []
  #flushing: WriteLayer | undefined
  #epoch: SharedReadSnapshot = createEpoch()
  #scheduled = false
  #broken: { readonly error: unknown } | undefined
  readonly #idle: Array<() => void> = []
  readonly #listeners = new Set<(layer: WriteLayer) => void>()
  /** True if the next batch must be synced, even if the class does not require it. */
  #syncNext = false
  #backgroundWriteCount = 0
  /**
   * True if a background write has run since the last batch began. Background writes may be unsynced, so a synced batch that follows one
   * must also sync LevelDB's older log files.
   */
  #hasBackgroundWrite = false
  commits = 0

  constructor(db: StateDatabase, options: StateStoreOptions) {
    this.db = db
    this.#options = options
  }

  /** Writes that are not in the database yet, the earliest first. */
  layers(): readonly WriteLayer[] {
    return this.#flushing === undefined ? [this.#pending] : [this.#flushing, this.#pending]
  }

  /** The writes that wait for the next batch. Only the store may change them. */
  get nextBatch(): WriteLayer {
    return this.#pending
  }

  /** Returns the value that the next command would read. */
  read(key: ByteKey): Buffer | undefined {
    const pending = this.#pending.get(key)
    if (pending !== undefined) return pending ?? undefined
    const flushing = this.#flushing?.get(key)
    if (flushing !== undefined) return flushing ?? undefined
    return this.db.getSync(byteKeyToBuffer(key))
  }

  /** Calls `listener` with the writes of each command, before the next command begins. Returns a function that removes the listener. */
  onCommit(listener: (layer: WriteLayer) => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  /** Like {@link commit}, but always syncs the writes to the disk before it resolves. */
  commitDurably(layer: WriteLayer): Promise<void> {
    this.#syncNext = true
    return new Promise((resolve, reject) => this.commit(layer, resolve, reject))
  }

  /** Like {@link commit}, but resolves with whether the writes were stored. */
  tryCommit(layer: WriteLayer): Promise<boolean> {
    return new Promise(resolve =>
      this.commit(
        layer,
        () => resolve(true),
        () => resolve(false)
      )
    )
  }

  /** Like {@link commitDurably}, but resolves with whether the writes were stored. */
  tryCommitDurably(layer: WriteLayer): Promise<boolean> {
    this.#syncNext = true
    return this.tryCommit(layer)
  }

  /** Accepts the writes of a command. Calls `done` when they are stored and queries can see them. */
  commit(layer: WriteLayer, done: () => void, failed: (error: unknown) => void): void {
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
    this.#pending.merge(layer)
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
  async runBackgroundWrite<T>(write: () => Promise<T>): Promise<T> {
    if (this.#broken !== undefined) throw this.#broken.error
    this.#backgroundWriteCount++
    this.#hasBackgroundWrite = true
    try {
      return await write()
    } catch (error) {
      this.#markBroken(error)
      throw error
    } finally {
      this.#backgroundWriteCount--
    }
  }

  /**
   * Returns a handle on the currently stored state, through which a query reads consistent data. The caller must pass the handle to
   * `release` afterwards.
   */
  acquire(): SharedReadSnapshot {
    this.#epoch.readers++
    return this.#epoch
  }

  release(epoch: SharedReadSnapshot): void {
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
    this.#pending = new WriteLayer()
    this.#pendingWaiters = []
    this.#flushing = layer
    const epoch = this.#epoch
    // Queries that begin before the batch is written must read the previous state.
    epoch.snapshot ??= this.db.snapshot()
    this.#write(layer).then(
      () => {
        this.#flushing = undefined
        // If a background write has failed in the meantime, fail this batch too, because LevelDB may lose all writes that follow a failed one.
        if (this.#broken !== undefined) return this.#markBroken(this.#broken.error, waiters)
        if (layer.entries.size > 0) this.commits++
        this.#epoch = createEpoch()
        epoch.over = true
        if (epoch.readers === 0) closeSnapshot(epoch)
        if (this.#pendingWaiters.length > 0) this.#flush()
        for (const waiter of waiters) waiter.done()
        this.#options.onStored?.(layer)
        this.#notifyIdle()
      },
      (error: unknown) => {
        this.#flushing = undefined
        this.#markBroken(error, waiters)
      }
    )
  }

  /** Refuses all further writes, because the contents of the disk are unknown. Queries continue to work with the last snapshot. */
  #markBroken(error: unknown, flushed: readonly Waiter[] = []): void {
    const isFirstFailure = this.#broken === undefined
    this.#broken ??= { error }
    const lost = [...flushed, ...this.#pendingWaiters]
    this.#pending = new WriteLayer()
    this.#pendingWaiters = []
    for (const waiter of lost) waiter.failed(error)
    if (isFirstFailure) this.#options.onBroken(error)
    this.#notifyIdle()
  }

  async #write(layer: WriteLayer): Promise<void> {
    if (layer.entries.size === 0) return
    const sync = this.#options.sync || this.#syncNext
    this.#syncNext = false
    const followsUnsynced = !this.#options.sync || this.#hasBackgroundWrite
    this.#hasBackgroundWrite = this.#backgroundWriteCount > 0
    await this.db.batch(toOperations(layer), sync ? { sync } : {})
    if (sync && (followsUnsynced || this.#hasBackgroundWrite)) await syncOlderLevelLogs(this.db)
  }

  #notifyIdle(): void {
    if (this.#flushing === undefined) for (const resolve of this.#idle.splice(0)) resolve()
  }
}

/** A write with more keys than this creates the buffer of a deleted key only when it is read. */
const bufferedKeysMax = 10_000

/** A deletion in a very large write. A buffer would take more memory than its key. */
class LazyDeletion {
  readonly type = 'del'
  readonly #key: ByteKey

  constructor(key: ByteKey) {
    this.#key = key
  }

  get key(): Buffer {
    return byteKeyToBuffer(this.#key)
  }
}

export function toOperations(layer: WriteLayer): LevelOperation[] {
  const operations: LevelOperation[] = []
  for (const [key, value] of layer.entries) {
    if (value === null && layer.entries.size > bufferedKeysMax) operations.push(new LazyDeletion(key))
    else
      operations.push(
        value === null ? { type: 'del', key: byteKeyToBuffer(key) } : { type: 'put', key: byteKeyToBuffer(key), value }
      )
  }
  return operations
}

function createEpoch(): SharedReadSnapshot {
  return { readers: 0, snapshot: undefined, over: false }
}

function closeSnapshot(epoch: SharedReadSnapshot): void {
  epoch.snapshot?.close()
  epoch.snapshot = undefined
}

/**
 * Writes the buffered changes in one batch, bypassing the queue of a {@link StateStore}. A power cut can undo this write until a later write is
 * synced.
 */
export async function writeBatchUnsynced(db: StateDatabase, layer: WriteLayer): Promise<void> {
  await db.batch(toOperations(layer), { isBackground: true })
}

/** Writes the buffered changes in one synced batch, bypassing the queue of a {@link StateStore}. */
export async function writeBatchSynced(db: StateDatabase, layer: WriteLayer): Promise<void> {
  await db.batch(toOperations(layer), { sync: true })
  await syncOlderLevelLogs(db)
}
