// This class gives Level snapshots that may stay open for any time, without the fault that native-snapshots.ts describes.
//
// It runs one write at a time, and takes a native snapshot before each. Earlier snapshots of this class read through that one. Before the
// next write begins, the class releases it. If an earlier snapshot is still open then, the class first saves the overwritten values in
// memory. So a query that ends before its second write costs nothing.

import { readdir } from 'node:fs/promises'
import { setTimeout as wait } from 'node:timers/promises'
import { invariant } from '@instar/formats'
import type { Level } from 'level'
import { type NativeSnapshot, takeNativeSnapshot } from './native-snapshots.js'
import { type Moment, type NumberedWrite, oldValueLimits, OldValues } from './old-values.js'
import { type LevelIterator, type LevelKeyRange, PastIterator } from './past-iterator.js'

/** The state after all writes that had ended when the snapshot was taken. Reads fail with `Busy` once it has expired. */
export interface LevelSnapshot {
  /** Iterators of the snapshot may fail afterwards, unless they were opened before any further write. */
  close(): void
}

export interface LevelRange extends LevelKeyRange {
  readonly snapshot?: LevelSnapshot
  readonly highWaterMarkBytes?: number
}

export type LevelOperation = { type: 'put'; key: Buffer; value: Buffer } | { type: 'del'; key: Buffer }

export interface LevelWriteOptions {
  readonly sync?: boolean
  /** Set for work that can wait; see {@link SerialDatabase.isBackgroundAheadOfReaders}. */
  readonly isBackground?: boolean
}

/** An open database with buffers as keys and values. One in memory lacks the optional members. */
type WrappedLevel = Pick<Level<Buffer, Buffer>, 'getSync' | 'snapshot' | 'status' | 'close'> & {
  readonly location?: string
  iterator(options: object): LevelIterator
  keys(options: object): { all(): Promise<Buffer[]> }
  batch(operations: LevelOperation[], options: object): Promise<void>
  batch(): {
    put(key: Buffer, value: Buffer): unknown
    del(key: Buffer): unknown
    write(options: object): Promise<void>
  }
  compactRange?(start: Buffer, end: Buffer): Promise<void>
  approximateSize?(start: Buffer, end: Buffer): Promise<number>
  getProperty?(name: string): string
}

class OpenSnapshot implements LevelSnapshot {
  readonly moment: Moment
  #release: ((moment: Moment) => void) | undefined

  constructor(moment: Moment, release: (moment: Moment) => void) {
    this.moment = moment
    this.#release = release
  }

  close(): void {
    this.#release?.(this.moment)
    this.#release = undefined
  }
}

/** {@link SerialDatabase.clearChunk} deletes at most this many entries, and stops after this many bytes. */
const chunkEntriesMax = 500
const chunkBytesMax = 1024 * 1024
/** A write with more operations uses a chained batch. */
const listedOperationsMax = 10_000

/** A Level database with only those methods that cannot bring old values back. */
export class SerialDatabase {
  readonly #level: WrappedLevel
  readonly #oldValues: OldValues
  #endedWrites = 0
  /** The state after the ended writes. Iterators share it, and it becomes the `before` of the next write. */
  #present: NativeSnapshot | undefined
  /** The newest write, with the state before it. It is kept while it runs, and while snapshots need it. */
  #lastWrite: (NumberedWrite & { readonly before: NativeSnapshot }) | undefined
  /** The turns that wait for the running one. Undefined while none runs. */
  #waiting: Array<() => void> | undefined

  /** Takes over the database. No other code may use it afterwards. */
  constructor(level: WrappedLevel, oldValueBytesMax: number = oldValueLimits.oldValueBytesMax) {
    this.#level = level
    this.#oldValues = new OldValues(oldValueBytesMax)
  }

  /** The directory. A database in memory has none. */
  get location(): string | undefined {
    return this.#level.location
  }

  get isOpen(): boolean {
    return this.#level.status === 'open'
  }

  /** Whether background writes must wait until open snapshots close, so that those do not expire. */
  get isBackgroundAheadOfReaders(): boolean {
    return this.#oldValues.backgroundBytes > oldValueLimits.backgroundOldValueBytesMax
  }

  snapshot(): LevelSnapshot {
    return new OpenSnapshot(this.#oldValues.acquire(this.#endedWrites), this.#release)
  }

  /** @throws CallError Busy if the snapshot has expired */
  getSync(key: Buffer, options?: { readonly snapshot?: LevelSnapshot }): Buffer | undefined {
    if (options?.snapshot === undefined) return this.#level.getSync(key)
    const moment = toReadableMoment(options.snapshot)
    const old = moment.hasOldValues ? moment.find(key.toString('latin1')) : undefined
    return old === undefined ? this.#read(key, this.#findNativeSnapshot(moment)) : (old ?? undefined)
  }

  /** Without a snapshot, the iterator shows all ended writes, and never expires. @throws CallError Busy if the snapshot has expired */
  iterator(range: LevelRange): LevelIterator {
    if (range.snapshot === undefined) return this.#iterate(range)
    const moment = toReadableMoment(range.snapshot)
    const before = this.#findNativeSnapshot(moment)
    if (!moment.hasOldValues) return this.#iterate(range, before)
    return new PastIterator(this.#iterate({ ...range, limit: -1 }, before), moment, range)
  }

  keys(range: LevelKeyRange): { all(): Promise<Buffer[]> } {
    return this.#level.keys({ ...range, snapshot: this.#pinPresent() })
  }

  /** Writes atomically, after all earlier writes. It never waits for a snapshot. Do not change the operations afterwards. */
  batch(operations: LevelOperation[], { sync = false, isBackground = false }: LevelWriteOptions = {}): Promise<void> {
    if (operations.length === 0) return Promise.resolve()
    return this.#runInTurn(async () => {
      this.#settleLastWrite()
      const before = this.#pinPresent()
      this.#lastWrite = { number: this.#endedWrites + 1, operations, isBackground, before }
      try {
        // Pass no options if possible, because `level` copies them into every operation, which is slow.
        const options = sync ? { sync } : {}
        if (operations.length <= listedOperationsMax) await this.#level.batch(operations, options)
        else await this.#writeChained(operations, options)
      } finally {
        this.#endedWrites++
        this.#present = undefined
        this.#maybeForgetLastWrite()
      }
    })
  }

  /** Deletes the first entries of a range, in one background write. Returns the last deleted key, or `undefined` if there was none. */
  async clearChunk(range: LevelKeyRange): Promise<Buffer | undefined> {
    // Read the values too, because their size decides how much memory open snapshots need.
    const iterator = this.#iterate({ ...range, highWaterMarkBytes: chunkBytesMax })
    const entries = await iterator.nextv(chunkEntriesMax).finally(() => iterator.close())
    const deletions = entries.map(([key]): LevelOperation => ({ type: 'del', key }))
    await this.batch(deletions, { isBackground: true })
    return deletions.at(-1)?.key
  }

  /**
   * Compacts a range. LevelDB first starts a new log, and moves the earlier writes into a table. No snapshot may span a write and that
   * step, so writes wait until the new log exists. They continue during the compaction itself.
   */
  async compactRange(start: Buffer, end: Buffer): Promise<void> {
    const { location } = this.#level
    if (location === undefined) return
    const { compacted } = await this.#runInTurn(async () => {
      this.#settleLastWrite()
      const log = await findNewestLog(location)
      const running = Promise.resolve(this.#level.compactRange?.(start, end))
      const ended = Promise.allSettled([running])
      // If the listing fails, the writes wait for the whole compaction.
      const hasNewLog = async () => (await findNewestLog(location).catch(() => log)) > log
      while ((await Promise.race([ended, wait(1)])) === undefined && !(await hasNewLog()));
      return { compacted: running }
    })
    await compacted
  }

  /** Estimates the bytes of a range in the tables. A database in memory has none. */
  async approximateSize(start: Buffer, end: Buffer): Promise<number> {
    return (await this.#level.approximateSize?.(start, end)) ?? 0
  }

  /** Reads a statistic of LevelDB. A database in memory has none. */
  getProperty(name: string): string | undefined {
    return this.#level.getProperty?.(name)
  }

  /** Closes the database after all earlier writes. */
  close(): Promise<void> {
    return this.#runInTurn(() => this.#level.close())
  }

  readonly #release = (moment: Moment): void => {
    this.#oldValues.release(moment)
    this.#maybeForgetLastWrite()
  }

  /** Level keeps several copies of each operation of a list. A chained batch keeps only its bytes. */
  #writeChained(operations: readonly LevelOperation[], options: object): Promise<void> {
    const batch = this.#level.batch()
    for (const each of operations)
      if (each.type === 'put') batch.put(each.key, each.value)
      else batch.del(each.key)
    return batch.write(options)
  }

  #read(key: Buffer, snapshot: NativeSnapshot | undefined): Buffer | undefined {
    if (snapshot === undefined) return this.#level.getSync(key)
    // Without the encodings, `level` copies the options.
    return this.#level.getSync(key, { snapshot, keyEncoding: 'buffer', valueEncoding: 'buffer' })
  }

  #iterate(range: LevelRange, snapshot = this.#pinPresent()): LevelIterator {
    return this.#level.iterator({ ...range, snapshot })
  }

  #pinPresent(): NativeSnapshot {
    return (this.#present ??= takeNativeSnapshot(this.#level))
  }

  /** Returns the native snapshot that hides the last write, if a moment precedes that write. */
  #findNativeSnapshot({ writes }: Moment): NativeSnapshot | undefined {
    const write = this.#lastWrite
    return write !== undefined && writes < write.number ? write.before : undefined
  }

  #maybeForgetLastWrite(): void {
    const number = this.#lastWrite?.number
    if (number === this.#endedWrites && !this.#oldValues.hasMomentBefore(number)) this.#settleLastWrite()
  }

  /** Releases the native snapshot of the last write, which must have ended. Saves what open snapshots still need from it. */
  #settleLastWrite(): void {
    const write = this.#lastWrite
    if (write === undefined) return
    this.#lastWrite = undefined
    this.#oldValues.save(write, key => this.#read(key, write.before))
    void write.before.close()
  }

  /** Runs `work` after all earlier turns, and synchronously if none runs. */
  async #runInTurn<T>(work: () => Promise<T>): Promise<T> {
    const waiting = this.#waiting
    if (waiting === undefined) this.#waiting = []
    else await new Promise<void>(resolve => waiting.push(resolve))
    try {
      return await work()
    } finally {
      const next = this.#waiting?.shift()
      if (next === undefined) this.#waiting = undefined
      else next()
    }
  }
}

function toReadableMoment(snapshot: LevelSnapshot): Moment {
  invariant(snapshot instanceof OpenSnapshot, 'a snapshot comes from the database that it is passed to')
  snapshot.moment.assertReadable()
  return snapshot.moment
}

async function findNewestLog(directory: string): Promise<number> {
  return Math.max(0, ...(await readdir(directory)).filter(name => /^\d+\.log$/.test(name)).map(name => parseInt(name)))
}
