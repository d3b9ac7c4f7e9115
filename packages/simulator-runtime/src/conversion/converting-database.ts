import { omitUndefined, type UnfinishedConversion } from '@instar/formats'
import type { LevelKeyRange, LevelSnapshot, LevelWriteOptions } from '@instar/disk/level'
import type { LevelOperation, LevelRange, StateDatabase } from '../state/database.js'
import { iterateStoredEntries } from '../state/merged-entries.js'
import { toOperations } from '../state/store.js'
import { byteKeyToBuffer, WriteLayer, type ByteKeyRange } from '../state/write-layer.js'
import { ConversionLayer, type CursorMove, type EntrySource } from './conversion-layer.js'
import type { InPlaceCode } from './layout.js'

/**
 * The database of a host. It shows each entry in its newest form, through one {@link ConversionLayer} for each unfinished conversion. So
 * commands, live queries, indexes and transforms know nothing of conversions. Without a layer, it only forwards to Level.
 */
export class ConvertingDatabase implements StateDatabase {
  readonly #level: StateDatabase
  readonly #stored: EntrySource
  /** The oldest conversion comes first. Each layer reads and writes through the one before it. */
  #layers: readonly ConversionLayer[] = []
  /** Settles when all begun writes have ended. A write must not overtake a step of a cursor, which would then undo it. */
  #writes: Promise<unknown> = Promise.resolve()
  /** Set while a cursor moves. Reads use `before`, because they could otherwise see an entry and the cursor of different moments. */
  #moving: { readonly layer: ConversionLayer; readonly before: LevelSnapshot } | undefined

  constructor(level: StateDatabase) {
    this.#level = level
    this.#stored = {
      read: (key, snapshot) => level.getSync(byteKeyToBuffer(key), snapshot === undefined ? {} : { snapshot }),
      entries: (range, options) => iterateStoredEntries(level, range, options)
    }
  }

  /** Wraps a database, unless it converts already. */
  static from(db: StateDatabase): ConvertingDatabase {
    return db instanceof ConvertingDatabase ? db : new ConvertingDatabase(db)
  }

  get location(): string | undefined {
    return this.#level.location
  }

  get isBackgroundAheadOfReaders(): boolean {
    return this.#level.isBackgroundAheadOfReaders
  }

  /** Returns the layer of a conversion, if it is mounted. */
  findLayer({ space }: UnfinishedConversion): ConversionLayer | undefined {
    return this.#layers.find(each => each.record.space === space)
  }

  /** Adds a conversion on top of the others. */
  mount(record: UnfinishedConversion, code: InPlaceCode): Promise<ConversionLayer> {
    return this.#runAfterWrites(async () => {
      const layer = new ConversionLayer(record, code, this.#layers.at(-1) ?? this.#stored)
      await this.#withSnapshot(snapshot => layer.inspectExtra(snapshot))
      this.#layers = [...this.#layers, layer]
      return layer
    })
  }

  /** Removes the newest conversion. Its cursor must be at the start. */
  unmount(): void {
    this.#layers = this.#layers.slice(0, -1)
  }

  /** Returns a view for reading, which keeps the present layers. */
  fork(): StateDatabase {
    const fork = new ConvertingDatabase(this.#level)
    fork.#layers = this.#layers
    return fork
  }

  /** Moves the cursor of a layer over at most `count` entries, in one unsynced write. Returns the number of written bytes. */
  moveCursor(layer: ConversionLayer, direction: 'forward' | 'back', count: number): Promise<number> {
    return this.#runAfterWrites(() =>
      this.#withSnapshot(async snapshot => {
        const move = await (direction === 'forward'
          ? layer.planSweepStep(count, snapshot)
          : layer.planStepBack(count, snapshot))
        await this.#storeMove(layer, move, snapshot)
        let bytes = 0
        for (const [key, value] of move.writes.entries) bytes += key.length + (value?.length ?? 0)
        return bytes
      })
    )
  }

  getSync(key: Buffer, options?: { readonly snapshot?: LevelSnapshot }): Buffer | undefined {
    const top = this.#layers.at(-1)
    if (top === undefined) return this.#level.getSync(key, options)
    return top.read(key.toString('latin1'), options?.snapshot ?? this.#moving?.before)
  }

  iterator(options: LevelRange): ReturnType<StateDatabase['iterator']> {
    const [top, given] = [this.#layers.at(-1), options.snapshot]
    if (top === undefined) return this.#level.iterator(options)
    const { reverse = false, limit = -1, highWaterMarkBytes } = options
    const snapshot = given ?? this.snapshot()
    const source = top.entries(toByteKeyRange(options), {
      reverse,
      limit,
      snapshot,
      ...omitUndefined({ highWaterMarkBytes })
    })
    // The iterators below are open now, and keep their moment. An open snapshot would expire during a long transform.
    if (given === undefined) snapshot.close()
    let left = limit < 0 ? Infinity : limit
    return {
      async nextv(count) {
        const entries = left === 0 ? [] : await source.next(Math.min(count, left))
        left -= entries.length
        return entries.map(([key, value]) => [byteKeyToBuffer(key), value])
      },
      close: () => source.close()
    }
  }

  batch(operations: LevelOperation[], options?: LevelWriteOptions): Promise<void> {
    if (this.#layers.length === 0) return this.#level.batch(operations, options)
    const writes = new WriteLayer()
    for (const each of operations)
      writes.entries.set(each.key.toString('latin1'), each.type === 'put' ? each.value : null)
    return this.#runAfterWrites(() => this.#level.batch(translate(this.#layers, writes), options))
  }

  snapshot(): LevelSnapshot {
    const snapshot = this.#level.snapshot()
    for (const layer of this.#layers)
      layer.noteSnapshot(snapshot, layer === this.#moving?.layer ? layer.readCursor(snapshot) : layer.cursor)
    return snapshot
  }

  keys(options: LevelKeyRange): { all(): Promise<Buffer[]> } {
    return this.#level.keys(options)
  }

  clearChunk(range: LevelKeyRange): Promise<Buffer | undefined> {
    return this.#level.clearChunk(range)
  }

  compactRange(start: Buffer, end: Buffer): Promise<void> {
    return this.#level.compactRange(start, end)
  }

  approximateSize(start: Buffer, end: Buffer): Promise<number> {
    return this.#level.approximateSize(start, end)
  }

  getProperty(name: string): string | undefined {
    return this.#level.getProperty(name)
  }

  close(): Promise<void> {
    return this.#level.close()
  }

  async #storeMove(layer: ConversionLayer, { writes, cursor }: CursorMove, before: LevelSnapshot): Promise<void> {
    const operations = translate(this.#layers.slice(0, this.#layers.indexOf(layer)), writes)
    this.#moving = { layer, before }
    try {
      await this.#level.batch(operations, { isBackground: true })
      layer.cursor = cursor
    } finally {
      this.#moving = undefined
    }
  }

  async #withSnapshot<T>(work: (snapshot: LevelSnapshot) => Promise<T>): Promise<T> {
    const snapshot = this.snapshot()
    try {
      return await work(snapshot)
    } finally {
      snapshot.close()
    }
  }

  #runAfterWrites<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#writes.then(work)
    // The caller handles the error.
    this.#writes = result.catch(() => undefined)
    return result
  }
}

function translate(layers: readonly ConversionLayer[], writes: WriteLayer): LevelOperation[] {
  return toOperations(layers.reduceRight((above, layer) => layer.translate(above), writes))
}

function toByteKeyRange({ gt, gte, lt, lte }: LevelRange): ByteKeyRange {
  return {
    lower: (gte ?? gt)?.toString('latin1') ?? '',
    lowerInside: gte !== undefined || gt === undefined,
    upper: (lte ?? lt)?.toString('latin1') ?? '\xff',
    upperInside: lte !== undefined
  }
}
