// The objects through which an author's code reads and writes its collections.

import type { Collection, CollectionIndex, CollectionRange, CollectionRanges } from '../definition/collection.js'
import { fitValue } from '../definition/derive/fit.js'
import type { StateIterator, StateView } from '../definition/state-view.js'
import type { MappedEntry } from '../definition/twin.js'
import type { EntryChunkIterator, StateAccess } from '../state/access.js'
import { iterateEntryChunks } from '../state/merged-entries.js'
import { PrefixedStateView, ViewIterator } from '../state/view.js'
import { WriteLayer, type ByteKey, type ByteKeyRange } from '../state/write-layer.js'
import { assertEntryWithinLimits, assertRowsWithinLimits } from '../state/write-limits.js'
import type { MountedCollection } from './catalog.js'
import { hasAmbiguousFields, isAmbiguousInRows, measureRows } from './indexed-values.js'
import { isExclusive, listRows, toRowKey, type MountedIndex } from './indexes.js'
import { encodeParts, formatKeyBytes, highestByte, toOpenString } from './ordered-key.js'
import { UntypedStateAccess } from './untyped-access.js'
import { planEntryWrites } from './write-entry.js'

type Range = CollectionRange<unknown>
type Fields = readonly unknown[]
type Entry = [key: ByteKey, value: Buffer]

/** The value of `ctx.collections`. */
export type CollectionViews = Readonly<Record<string, CollectionView>>

/**
 * Creates the views of some collections.
 * @param onMisfit if given, `put` writes as much of an invalid entry as fits, and calls this function instead of throwing
 */
export function createCollectionViews(
  access: StateAccess,
  collections: readonly MountedCollection[],
  onMisfit?: (error: unknown) => void
): CollectionViews {
  const views: Record<string, CollectionView> = {}
  for (const each of collections) views[each.type.name] = new CollectionView(access, each, onMisfit)
  return views
}

/** Creates `ctx.state`: the view of all data outside these collections. */
export function createUntypedStateView(
  access: StateAccess,
  prefix: ByteKey,
  collections: readonly MountedCollection[]
): StateView {
  return new PrefixedStateView(collections.length === 0 ? access : new UntypedStateAccess(access, collections), prefix)
}

/** The three ways to read a range. */
abstract class RangeReader implements CollectionRanges<unknown, unknown, unknown> {
  protected readonly access: StateAccess
  protected readonly collection: MountedCollection

  constructor(access: StateAccess, collection: MountedCollection) {
    this.access = access
    this.collection = collection
  }

  iterator(range: Range = {}): StateIterator<[unknown, unknown]> {
    const { type } = this.collection
    return this.#iterate(range, (key, bytes) => [type.decodeKey(key), type.decodeValue(bytes)])
  }

  keys(range: Range = {}): StateIterator<unknown> {
    return this.#iterate(range, key => this.collection.type.decodeKey(key))
  }

  values(range: Range = {}): StateIterator<unknown> {
    return this.#iterate(range, (_, bytes) => this.collection.type.decodeValue(bytes))
  }

  /** Returns the entries of a range, with their full database keys. */
  protected abstract scan(range: Range, limit: number): EntryChunkIterator

  /** @param isBeginning whether a string stands for all keys that begin with it */
  protected encodeKeyBound(key: unknown, isBeginning: boolean): ByteKey {
    const { type } = this.collection
    const bytes = type.encodeKey(key)
    return isBeginning && typeof key === 'string' && !type.hasTextKeys ? toOpenString(bytes) : bytes
  }

  #iterate<T>(range: Range, convert: (key: ByteKey, bytes: Buffer) => T): StateIterator<T> {
    const [limit, { length }] = [limitOf(range), this.collection.prefix]
    return new ViewIterator(this.scan(range, limit), limit, (key, bytes) => convert(key.slice(length), bytes))
  }
}

/** One collection during one request. Each write takes effect before it returns its promise, so concurrent writes cannot interleave. */
class CollectionView extends RangeReader implements Collection<unknown, unknown, Record<string, Fields>> {
  readonly #onMisfit: ((error: unknown) => void) | undefined

  constructor(access: StateAccess, collection: MountedCollection, onMisfit?: (error: unknown) => void) {
    super(access, collection)
    this.#onMisfit = onMisfit
  }

  async get(key: unknown): Promise<unknown> {
    return this.#read(key)
  }

  async getMany(keys: readonly unknown[]): Promise<unknown[]> {
    return keys.map(key => this.#read(key))
  }

  async has(key: unknown): Promise<boolean> {
    const { prefix, type } = this.collection
    return this.access.read(prefix + type.encodeKey(key)) !== undefined
  }

  async put(key: unknown, value: unknown): Promise<void> {
    const bytes = this.#encode(key, value)
    if (bytes === undefined) return
    const keyBytes = this.collection.type.encodeKey(key)
    this.#assertWithinLimits(keyBytes, value, bytes)
    return this.#write(keyBytes, bytes)
  }

  async del(key: unknown): Promise<void> {
    return this.#write(this.collection.type.encodeKey(key), null)
  }

  async batch(operations: Parameters<Collection<unknown, unknown>['batch']>[0]): Promise<void> {
    // Plan everything before the first write, so that an invalid operation cannot leave half a batch behind.
    const planned = new WriteLayer()
    const read = (key: ByteKey) => (planned.entries.has(key) ? (planned.get(key) ?? undefined) : this.access.read(key))
    for (const operation of operations) {
      const bytes = operation.type === 'put' ? this.#encode(operation.key, operation.value) : null
      if (bytes === undefined) continue
      const key = this.collection.type.encodeKey(operation.key)
      if (operation.type === 'put' && bytes !== null) this.#assertWithinLimits(key, operation.value, bytes)
      for (const write of planEntryWrites({ read }, this.collection, key, bytes)) planned.entries.set(...write)
    }
    return this.#apply(planned.entries)
  }

  async clear(range: Range = {}): Promise<void> {
    let left = limitOf(range) < 0 ? Infinity : limitOf(range)
    this.access.begin()
    try {
      for await (const part of iterateEntryChunks(this.scan(range, limitOf(range))))
        for (const [key] of part) {
          if (left-- === 0) return
          const written = this.#write(key.slice(this.collection.prefix.length), null)
          if (written !== undefined) await written
        }
    } finally {
      this.access.end()
    }
  }

  index(name: string): IndexView {
    const { type, indexes } = this.collection
    const index = indexes.find(each => each.name === name)
    if (index !== undefined) return new IndexView(this.access, this.collection, index)
    throw new TypeError(
      type.indexes.some(each => each.name === name)
        ? `the index ${name} of ${type.name} cannot be read while its state is built`
        : `the collection ${type.name} has no index ${name}`
    )
  }

  decode(entry: MappedEntry): [unknown, unknown] | undefined {
    const { type } = this.collection
    const stored = type.toStoredEntry(entry)
    return stored && [type.decodeKey(stored[0]), type.decodeValue(stored[1])]
  }

  /** Names an entry of this collection in the messages of a derived transform. @hidden */
  formatEntry(entry: MappedEntry): string {
    const [key = ''] = this.collection.type.toStoredEntry(entry) ?? []
    return JSON.stringify(`${this.collection.type.name}/${formatKeyBytes(key)}`)
  }

  protected scan(range: Range, limit: number): EntryChunkIterator {
    const { prefix } = this.collection
    const bounds = toByteRange(prefix, range, (bound, isBeginning) => [
      prefix + this.encodeKeyBound(bound, isBeginning),
      Array.isArray(bound)
    ])
    return this.access.entries(bounds, range.reverse === true, limit)
  }

  #read(key: unknown): unknown {
    const { prefix, type } = this.collection
    const bytes = this.access.read(prefix + type.encodeKey(key))
    return bytes && type.decodeValue(bytes)
  }

  /** Returns the bytes of a valid entry. With `onMisfit`, returns `undefined` if no part of an invalid entry fits. */
  #encode(key: unknown, value: unknown): Buffer | undefined {
    const { type } = this.collection
    try {
      return type.encodeValue(key, value)
    } catch (error) {
      if (this.#onMisfit === undefined) throw error
      this.#onMisfit(error)
      return encodeFittingPart(this.collection, key, value)
    }
  }

  #assertWithinLimits(key: ByteKey, value: unknown, bytes: Buffer): void {
    const { limits } = this.access
    if (limits === undefined) return
    const { type, indexes } = this.collection
    assertEntryWithinLimits(limits, type.name, key.length, bytes)
    if (indexes.length === 0) return
    const size = measureRows(indexes, key.length, value)
    assertRowsWithinLimits(limits, type.name, size.rows, size.bytes)
  }

  #write(key: ByteKey, bytes: Buffer | null): void | Promise<void> {
    const { access, collection } = this
    if (collection.indexes.length === 0) return access.write(collection.prefix + key, bytes)
    return this.#apply(planEntryWrites({ read: each => access.read(each) }, collection, key, bytes))
  }

  #apply(writes: Iterable<[ByteKey, Buffer | null]>): void | Promise<void> {
    // Only the access of a transform returns a promise, whenever its buffer is full.
    const flushes: Array<Promise<void>> = []
    for (const [key, bytes] of writes) {
      const flush = this.access.write(key, bytes, bytes === null && !key.startsWith(this.collection.prefix))
      if (flush !== undefined) flushes.push(flush)
    }
    return flushes.length === 0 ? undefined : Promise.all(flushes).then(() => undefined)
  }
}

/** Encodes the largest part of an invalid value that is valid. Returns `undefined` if there is none, or if the key is invalid. */
export function encodeFittingPart(
  { type }: Pick<MountedCollection, 'type'>,
  key: unknown,
  value: unknown
): Buffer | undefined {
  try {
    return type.encodeValue(key, fitValue(type.definition.value, value))
  } catch {
    // The caller sets the whole entry aside.
    return undefined
  }
}

class IndexView extends RangeReader implements CollectionIndex<unknown, unknown, Fields> {
  readonly #index: MountedIndex

  constructor(access: StateAccess, collection: MountedCollection, index: MountedIndex) {
    super(access, collection)
    this.#index = index
  }

  async get(...fields: Fields): Promise<unknown> {
    const [, bytes] = (await this.#findFirst(fields)) ?? []
    return bytes && this.collection.type.decodeValue(bytes)
  }

  async getKey(...fields: Fields): Promise<unknown> {
    const { type, prefix } = this.collection
    const [key] = (await this.#findFirst(fields)) ?? []
    return key && type.decodeKey(key.slice(prefix.length))
  }

  protected scan(range: Range): EntryChunkIterator {
    const bounds = toByteRange(this.#index.prefix, range, (bound, isBeginning) => this.#encodeBound(bound, isBeginning))
    const fields = (range.prefix ?? []) as Fields
    const rows = this.access.entries(bounds, range.reverse === true, -1)
    return {
      next: async count => {
        for (let part = await rows.next(count); part.length > 0; part = await rows.next(count)) {
          const entries = part.map(([row, key]) => this.#resolve(row, key, fields)).filter(each => each !== undefined)
          if (entries.length > 0) return entries
        }
        return []
      },
      close: () => rows.close()
    }
  }

  async #findFirst(fields: Fields): Promise<Entry | undefined> {
    const index = this.#index
    if (fields.length !== index.fields.length) throw this.#createBoundError()
    if (isExclusive(index, fields)) {
      const row = toRowKey(index, fields, '')
      const key = this.access.read(row)
      return key && this.#resolve(row, key, fields)
    }
    // As in SQL, an absent or null field equals nothing. Many entries can lack a unique field, so none of them is its owner.
    if (index.isUnique) return undefined
    for await (const [first] of iterateEntryChunks(this.scan({ prefix: fields }), 1)) return first
    return undefined
  }

  /**
   * Returns the entry of a row. The command may have changed that entry since the scan began, so the row must still match it.
   * @param fields the first fields, which the entry must have exactly
   */
  #resolve(row: ByteKey, keyBytes: Buffer, fields: Fields): Entry | undefined {
    const key = keyBytes.toString('latin1')
    const bytes = this.access.read(this.collection.prefix + key)
    const matches = listRows([this.#index], key, bytes).some(each => each.row === row)
    if (bytes === undefined || !matches) return undefined
    const isExact =
      !fields.some(isAmbiguousInRows) ||
      hasAmbiguousFields(this.#index, fields, this.collection.type.decodeValue(bytes))
    return isExact ? [this.collection.prefix + key, bytes] : undefined
  }

  #encodeBound(bound: unknown, isBeginning: boolean): EncodedBound {
    const index = this.#index
    const { length } = index.fields
    if (!Array.isArray(bound) || bound.length > length + 1) throw this.#createBoundError()
    if (bound.length <= length) return [index.prefix + encodeParts(bound), true]
    return [toRowKey(index, bound.slice(0, length), this.encodeKeyBound(bound[length], isBeginning)), false]
  }

  #createBoundError(): TypeError {
    const { name, collection, fields } = this.#index
    const example = fields.map(path => path.at(-1)?.key).join(', ')
    return new TypeError(`the index ${name} of ${collection} takes get(${example}), and bounds such as [${example}]`)
  }
}

/** The bytes of a bound, and whether the bound also stands for all keys that continue those bytes. */
type EncodedBound = readonly [bytes: ByteKey, isPrefix: boolean]

/** Returns the keys that meet all conditions of a range. */
function toByteRange(
  base: ByteKey,
  range: Range,
  encode: (bound: unknown, isBeginning: boolean) => EncodedBound
): ByteKeyRange {
  const first = (bound: unknown): ByteKey => encode(bound, false)[0]
  const after = (bound: unknown): ByteKey => {
    const [bytes, isPrefix] = encode(bound, false)
    return bytes + (isPrefix ? highestByte : '\0')
  }
  const { prefix, gt, gte, lt, lte } = range
  const beginning = isGiven(prefix) ? encode(prefix, true)[0] : base
  const lowers = [beginning, ...[gte].filter(isGiven).map(first), ...[gt].filter(isGiven).map(after)]
  const uppers = [beginning + highestByte, ...[lt].filter(isGiven).map(first), ...[lte].filter(isGiven).map(after)]
  const [lower = base, upper = base] = [lowers.sort().at(-1), uppers.sort()[0]]
  return { lower, lowerInside: true, upper: upper < lower ? lower : upper, upperInside: false }
}

function isGiven(bound: unknown): boolean {
  return bound !== undefined
}

function limitOf({ limit }: Range): number {
  return limit !== undefined && Number.isInteger(limit) && limit >= 0 ? limit : -1
}
