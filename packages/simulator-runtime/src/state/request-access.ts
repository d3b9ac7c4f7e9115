import type { ReadSet } from './read-set.js'
import type { Access, EntrySource } from './access.js'
import { Layer, toBytes, type ByteKey, type KeyRange } from './layer.js'
import { storedEntries, mergedEntries } from './merged-entries.js'
import type { Epoch, Store } from './store.js'

/** Access to the database that ends with its request. After `revoke`, every read and write throws the given error. */
abstract class Revocable {
  #over: (() => Error) | undefined
  /** The number of unfinished asynchronous operations. */
  underWay = 0

  revoke(error: () => Error): void {
    this.#over ??= error
  }

  begin(): void {
    this.assertOpen()
    this.underWay++
  }

  end(): void {
    this.underWay--
  }

  protected assertOpen(): void {
    if (this.#over !== undefined) throw this.#over()
  }

  protected guarded(source: EntrySource): EntrySource {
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
export class QueryAccess extends Revocable implements Access {
  readonly #store: Store
  readonly #epoch: Epoch
  readonly #reads: ReadSet | undefined

  constructor(store: Store, reads?: ReadSet) {
    super()
    this.#reads = reads
    this.#store = store
    this.#epoch = store.acquire()
  }

  read(key: ByteKey): Buffer | undefined {
    this.assertOpen()
    this.#reads?.keys.add(key)
    const snapshot = this.#epoch.snapshot
    return this.#store.db.getSync(toBytes(key), snapshot === undefined ? {} : { snapshot })
  }

  write(): void {
    this.assertOpen()
    throw new TypeError('a query cannot change state: make the method a command')
  }

  entries(range: KeyRange, reverse: boolean, limit: number): EntrySource {
    this.assertOpen()
    const source = storedEntries(this.#store.db, range, { reverse, limit, snapshot: this.#epoch.snapshot })
    return this.guarded(this.#reads?.trackScan(source, range, reverse) ?? source)
  }

  /** Releases the query's snapshot of the database. Call this method once, when the query ends. */
  release(): void {
    this.#store.release(this.#epoch)
  }
}

const none = new Layer()

interface Undo {
  readonly key: ByteKey
  readonly before: Buffer | null | undefined
}

/** The database access of a command. It sees its own writes and those of all earlier commands, including writes not yet stored (§9). */
export class CommandAccess extends Revocable implements Access {
  readonly layer = new Layer()
  readonly #store: Store
  /**
   * Earlier values of keys that this command has written. They are needed to roll back a part of the command. Absent until the first call
   * of {@link mark}.
   */
  #undo: Undo[] | undefined

  constructor(store: Store) {
    super()
    this.#store = store
  }

  read(key: ByteKey): Buffer | undefined {
    this.assertOpen()
    const own = this.layer.get(key)
    return own === undefined ? this.#store.read(key) : (own ?? undefined)
  }

  write(key: ByteKey, value: Buffer | null): void {
    this.assertOpen()
    this.#undo?.push({ key, before: this.layer.get(key) })
    this.layer.entries.set(key, value)
  }

  entries(range: KeyRange, reverse: boolean, limit: number): EntrySource {
    return this.entriesUnder(none, range, reverse, limit)
  }

  /** Returns a mark: a savepoint in this command's writes, for use with {@link rollBack}. */
  mark(): number {
    this.#undo ??= []
    return this.#undo.length
  }

  /** Rolls back all writes since the mark, except those to keys with the given prefixes. */
  rollBack(mark: number, kept: readonly ByteKey[]): void {
    const undo = this.#undo ?? []
    for (const { key, before } of undo.slice(mark).reverse()) {
      if (kept.some(prefix => key.startsWith(prefix))) continue
      if (before === undefined) this.layer.entries.delete(key)
      else this.layer.entries.set(key, before)
    }
  }

  /** For each key written since the mark, returns the value that the key had at the mark. */
  asOf(mark: number): Layer {
    const then = new Layer()
    for (const { key, before } of (this.#undo ?? []).slice(mark)) {
      if (then.get(key) !== undefined) continue
      then.entries.set(key, before === undefined ? (this.#store.read(key) ?? null) : before)
    }
    return then
  }

  /** Like {@link entries}, but overlays the writes in `top`. */
  entriesUnder(top: Layer, range: KeyRange, reverse: boolean, limit: number): EntrySource {
    this.assertOpen()
    const layers = [...this.#store.layers(), this.layer, top]
    return this.guarded(mergedEntries(this.#store.db, layers, range, { reverse, limit }))
  }
}

/**
 * The database access of a shadow method, which mirrors a command in another version. It wraps the command's access, but can be revoked
 * separately if the shadow method times out (P2).
 */
export class ShadowAccess extends Revocable implements Access {
  readonly #lender: CommandAccess

  constructor(lender: CommandAccess) {
    super()
    this.#lender = lender
  }

  read(key: ByteKey): Buffer | undefined {
    this.assertOpen()
    return this.#lender.read(key)
  }

  write(key: ByteKey, value: Buffer | null): void {
    this.assertOpen()
    this.#lender.write(key, value)
  }

  entries(range: KeyRange, reverse: boolean, limit: number): EntrySource {
    this.assertOpen()
    return this.guarded(this.#lender.entries(range, reverse, limit))
  }
}

/** Read-only access to the state during a command. It shows either the current state or the state at an earlier savepoint (`mark`). */
export class ViewAccess extends Revocable implements Access {
  readonly #command: CommandAccess
  readonly #mark: number | undefined
  #then: Layer | undefined

  constructor(command: CommandAccess, mark?: number) {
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

  entries(range: KeyRange, reverse: boolean, limit: number): EntrySource {
    this.assertOpen()
    return this.guarded(this.#command.entriesUnder(this.#asOfMark() ?? none, range, reverse, limit))
  }

  /**
   * Returns the values that changed keys had at the savepoint `#mark`. Caching them is safe, because no other code of the command runs
   * concurrently.
   */
  #asOfMark(): Layer | undefined {
    if (this.#mark !== undefined) this.#then ??= this.#command.asOf(this.#mark)
    return this.#then
  }
}

/**
 * Refuses all state access by a flow, which is a method with several steps. A flow is not atomic, so it must not write. It must not read
 * either, because commands can run between two reads. Instead, a flow calls queries and commands of its own object (§9).
 */
export class FlowAccess extends Revocable implements Access {
  read(): never {
    throw new TypeError('a flow cannot use its state directly: read and change it by ctx.self(contract).method(…)')
  }

  write(): never {
    return this.read()
  }

  entries(): EntrySource {
    return this.read()
  }

  override begin(): never {
    return this.read()
  }
}
