import { CallError } from '@instar/formats'
import type { QueryReadSet } from './read-set.js'
import type { EntryChunkIterator, StateAccess } from './access.js'
import { byteKeyToBuffer, WriteLayer, type ByteKey, type ByteKeyRange } from './write-layer.js'
import { iterateMergedEntries, iterateStoredEntries } from './merged-entries.js'
import type { SharedReadSnapshot, StateStore } from './store.js'
import { createTooManyWritesError, type WriteLimits } from './write-limits.js'

/** Access to the database that ends with its request. After `revoke`, every read and write throws the given error. */
abstract class RevocableAccess {
  #createEndError: (() => Error) | undefined
  /** The number of unfinished asynchronous operations. */
  underWay = 0
  /** Set once the writes have exceeded their limit. The request must then fail, because a batch or a `clear` may be half done. */
  refusal: Error | undefined

  revoke(error: () => Error): void {
    this.#createEndError ??= error
  }

  begin(): void {
    this.assertOpen()
    this.underWay++
  }

  end(): void {
    this.underWay--
  }

  protected assertOpen(): void {
    if (this.#createEndError !== undefined) throw this.#createEndError()
  }

  protected guarded(source: EntryChunkIterator): EntryChunkIterator {
    return {
      next: count => {
        this.assertOpen()
        return source.next(count)
      },
      close: () => source.close()
    }
  }
}

/** The database access of a query. All its reads see the state as it was when the query began (§9). */
export class QueryStateAccess extends RevocableAccess implements StateAccess {
  readonly #store: StateStore
  readonly #epoch: SharedReadSnapshot
  readonly #reads: QueryReadSet | undefined
  readonly #onExpired: ((error: CallError) => void) | undefined

  /** @param onExpired called if a read fails because the query's snapshot has expired. The author's code could hide that error */
  constructor(store: StateStore, reads?: QueryReadSet, onExpired?: (error: CallError) => void) {
    super()
    this.#reads = reads
    this.#store = store
    this.#onExpired = onExpired
    this.#epoch = store.acquire()
  }

  read(key: ByteKey): Buffer | undefined {
    this.assertOpen()
    this.#reads?.keys.add(key)
    const snapshot = this.#epoch.snapshot
    try {
      return this.#store.db.getSync(byteKeyToBuffer(key), snapshot === undefined ? {} : { snapshot })
    } catch (error) {
      this.#rethrow(error)
    }
  }

  write(): void {
    this.assertOpen()
    throw new TypeError('a query cannot change state: make the method a command')
  }

  entries(range: ByteKeyRange, reverse: boolean, limit: number): EntryChunkIterator {
    this.assertOpen()
    try {
      const stored = iterateStoredEntries(this.#store.db, range, { reverse, limit, snapshot: this.#epoch.snapshot })
      const source: EntryChunkIterator = {
        next: count => stored.next(count).catch((error: unknown) => this.#rethrow(error)),
        close: () => stored.close()
      }
      return this.guarded(this.#reads?.trackScan(source, range, reverse) ?? source)
    } catch (error) {
      this.#rethrow(error)
    }
  }

  /** Releases the query's snapshot of the database. Call this method once, when the query ends. */
  release(): void {
    this.#store.release(this.#epoch)
  }

  #rethrow(error: unknown): never {
    if (error instanceof CallError && error.code === 'Busy') this.#onExpired?.(error)
    throw error
  }
}

const emptyLayer = new WriteLayer()

interface UndoEntry {
  readonly key: ByteKey
  readonly before: Buffer | null | undefined
}

/** What a command knows about its writes, beside their values. */
interface WriteRecord {
  /** The size of the keys and values that the command holds in memory. */
  bytes: number
  /** The number of deleted index rows. They need less memory than other writes. */
  oldRows: number
  /** Earlier values of keys that the command has written. They are needed to roll back a part of it. Absent before the first savepoint. */
  undo: UndoEntry[] | undefined
  /** The keys that were overwritten since the newest savepoint. Their further values need no undo entries. */
  overwritten: Set<ByteKey> | undefined
}

/** The database access of a command. It sees its own writes and those of all earlier commands, including writes not yet stored (§9). */
export class CommandStateAccess extends RevocableAccess implements StateAccess {
  readonly layer: WriteLayer
  readonly limits: WriteLimits | undefined
  readonly #store: StateStore
  #record: WriteRecord = { bytes: 0, oldRows: 0, undo: undefined, overwritten: undefined }

  /** @param limits if omitted, the access refuses no write */
  constructor(store: StateStore, limits?: WriteLimits, layer = new WriteLayer()) {
    super()
    this.#store = store
    this.limits = limits
    this.layer = layer
  }

  /** Returns another access to the same writes and savepoints. It stays open if this access is revoked. */
  reopen(): CommandStateAccess {
    const reopened = new CommandStateAccess(this.#store, this.limits, this.layer)
    reopened.#record = this.#record
    return reopened
  }

  read(key: ByteKey): Buffer | undefined {
    this.assertOpen()
    const own = this.layer.get(key)
    return own === undefined ? this.#store.read(key) : (own ?? undefined)
  }

  write(key: ByteKey, value: Buffer | null, isOldRow?: boolean): void {
    this.writeFor(this, key, value, isOldRow)
  }

  /** Like {@link write}, but if the command has written too much, only `writer` must fail. */
  writeFor(writer: RevocableAccess, key: ByteKey, value: Buffer | null, isOldRow = false): void {
    this.assertOpen()
    const { limits, layer } = this
    const record = this.#record
    const before = layer.get(key)
    const undo = record.overwritten?.has(key) === true ? undefined : record.undo
    const bytes = record.bytes + measureWrite(key, value) - (undo === undefined ? measureWrite(key, before) : 0)
    const count = layer.entries.size + (before === undefined ? 1 : 0) - record.oldRows / 2
    if (limits !== undefined && !isOldRow && (count > limits.commandWritesMax || bytes > limits.commandWriteBytesMax))
      throw (writer.refusal ??= createTooManyWritesError(limits))
    undo?.push({ key, before })
    if (undo !== undefined && before !== undefined) (record.overwritten ??= new Set()).add(key)
    if (isOldRow && before === undefined) record.oldRows++
    record.bytes = bytes
    layer.entries.set(key, value)
  }

  entries(range: ByteKeyRange, reverse: boolean, limit: number): EntryChunkIterator {
    return this.entriesWithOverlay(emptyLayer, range, reverse, limit)
  }

  /** Creates a savepoint in this command's writes. Pass the returned mark to {@link rollBack} to undo all later writes. */
  mark(): number {
    this.#record.overwritten = undefined
    return (this.#record.undo ??= []).length
  }

  /** Rolls back all writes since the savepoint `mark`, except those to keys with the given prefixes. */
  rollBack(mark: number, kept: readonly ByteKey[]): void {
    const undo = this.#record.undo ?? []
    for (const { key, before } of undo.slice(mark).reverse()) {
      if (kept.some(prefix => key.startsWith(prefix))) continue
      this.#record.bytes += measureWrite(key, before) - measureWrite(key, this.layer.get(key))
      if (before === undefined) this.layer.entries.delete(key)
      else this.layer.entries.set(key, before)
    }
  }

  /** For each key written since the savepoint `mark`, returns the value that the key had at that savepoint. */
  valuesAtMark(mark: number): WriteLayer {
    const then = new WriteLayer()
    for (const { key, before } of (this.#record.undo ?? []).slice(mark)) {
      if (then.get(key) !== undefined) continue
      then.entries.set(key, before === undefined ? (this.#store.read(key) ?? null) : before)
    }
    return then
  }

  /** Like {@link entries}, but overlays the writes in `top`. */
  entriesWithOverlay(top: WriteLayer, range: ByteKeyRange, reverse: boolean, limit: number): EntryChunkIterator {
    this.assertOpen()
    const layers = [...this.#store.layers(), this.layer, top]
    return this.guarded(iterateMergedEntries(this.#store.db, layers, range, { reverse, limit }))
  }
}

function measureWrite(key: ByteKey, value: Buffer | null | undefined): number {
  return value === undefined ? 0 : key.length + (value?.byteLength ?? 0)
}

/**
 * The database access of a shadow method. A shadow method applies the effect of another version's command to its own version's state. This
 * class wraps the command's access, so that a shadow method that times out can lose its access while the command continues (P2).
 */
export class ShadowMethodStateAccess extends RevocableAccess implements StateAccess {
  readonly limits: WriteLimits | undefined
  readonly #command: CommandStateAccess

  constructor(command: CommandStateAccess) {
    super()
    this.limits = command.limits
    this.#command = command
  }

  read(key: ByteKey): Buffer | undefined {
    this.assertOpen()
    return this.#command.read(key)
  }

  write(key: ByteKey, value: Buffer | null, isOldRow?: boolean): void {
    this.assertOpen()
    this.#command.writeFor(this, key, value, isOldRow)
  }

  entries(range: ByteKeyRange, reverse: boolean, limit: number): EntryChunkIterator {
    this.assertOpen()
    return this.guarded(this.#command.entries(range, reverse, limit))
  }
}

/**
 * Read-only access to the state during a command. It shows either the current state, or the state as it was at an earlier savepoint of the
 * command (`mark`).
 */
export class ReadOnlyStateAccess extends RevocableAccess implements StateAccess {
  readonly #command: CommandStateAccess
  readonly #mark: number | undefined
  #valuesAtMark: WriteLayer | undefined

  constructor(command: CommandStateAccess, mark?: number) {
    super()
    this.#command = command
    this.#mark = mark
  }

  read(key: ByteKey): Buffer | undefined {
    this.assertOpen()
    const then = this.#asOfMark()?.get(key)
    return then === undefined ? this.#command.read(key) : (then ?? undefined)
  }

  write(): void {
    this.assertOpen()
    throw new TypeError('a shadow cannot change its delegate through a view')
  }

  entries(range: ByteKeyRange, reverse: boolean, limit: number): EntryChunkIterator {
    this.assertOpen()
    return this.guarded(this.#command.entriesWithOverlay(this.#asOfMark() ?? emptyLayer, range, reverse, limit))
  }

  /**
   * For each key that was written since the savepoint `#mark`, returns its value at that savepoint. The result can be cached, because no
   * other code of the command runs concurrently.
   */
  #asOfMark(): WriteLayer | undefined {
    if (this.#mark !== undefined) this.#valuesAtMark ??= this.#command.valuesAtMark(this.#mark)
    return this.#valuesAtMark
  }
}

/**
 * Refuses all state access by a flow. A flow is not atomic, so it must not write. It must not read either, because commands can run between
 * two reads. Instead, a flow calls queries and commands of its own object (§9).
 */
export class DeniedStateAccess extends RevocableAccess implements StateAccess {
  read(): never {
    throw new TypeError('a flow cannot use its state directly: read and change it by ctx.self(contract).method(…)')
  }

  write(): never {
    return this.read()
  }

  entries(): EntryChunkIterator {
    return this.read()
  }

  override begin(): never {
    return this.read()
  }
}
