// One unfinished conversion (§8). It shows a state in the new form, although the state below it still has entries in the old form.
//
// The layer has a cursor. Keys before the cursor have the new form. From the cursor on:
//
// - A *converted* collection keeps the old form, even when it is written. A read applies `up`, and a write applies `down`. If the old form
//   loses something, the new value also goes into the extra key space, which reads prefer.
// - A *rebuilt* collection has all its entries in the conversion's own key space. The old entries under its name are hidden.
//
// So while the cursor is at the start, the state below is a complete state of the old version, with right indexes. A rollback settles
// the contested unique values (see `unique-owners.ts`), and removes the layer. KVolve converts lazily too, but tags each entry with its
// version (Saur, Dumitraş and Hicks, ICSME 2016).

import { isSameJson, type UnfinishedConversion } from '@instar/formats'
import type { LevelSnapshot } from '@instar/disk/level'
import { mountIndexes } from '../collections/catalog.js'
import { listRows, toCollectionPrefix, type MountedIndex } from '../collections/indexes.js'
import { planEntryWrites } from '../collections/write-entry.js'
import { Failed } from '../definition/call-refusal.js'
import type { EntryChunkIterator } from '../state/access.js'
import { toCursorKey, toKeySpacePrefix, toLossyEntriesKeySpace } from '../state/key-spaces.js'
import { bulkReadOptions, chainEntryIterators, iterateEntryChunks, type ReadOptions } from '../state/merged-entries.js'
import { toPrefixKeyRange, toPrefixUpperBound } from '../state/view.js'
import { byteKeyToBuffer, WriteLayer, type ByteKey, type ByteKeyRange } from '../state/write-layer.js'
import type { CollectionConversion } from './collection-conversion.js'
import type { InPlaceCode } from './layout.js'
import { joinByKey, takeFirst, type ChunkIterator, type StoredForms } from './stored-forms.js'
import {
  displacesRivals,
  FirstOwners,
  listUniqueRows,
  toWaitingPrefix,
  unknownOwner,
  type Claim,
  type UniqueRow
} from './unique-owners.js'

/** Reads the database, or a layer above it. */
export interface EntrySource {
  read(key: ByteKey, snapshot?: LevelSnapshot): Buffer | undefined
  /** A layer needs a snapshot, because it opens several iterators. */
  entries(range: ByteKeyRange, options: ReadOptions): EntryChunkIterator
}

/** One step of the cursor. Its writes include the new cursor, and must be stored in one batch. */
export interface CursorMove {
  readonly writes: WriteLayer
  readonly cursor: ByteKey
}

/** The keys from `from` up to, but not including, `to`. */
interface Span {
  readonly from: ByteKey
  readonly to: ByteKey
}

interface ConvertedSegment extends Span {
  readonly kind: 'converted'
  readonly conversion: CollectionConversion
  readonly oldIndexes: readonly MountedIndex[]
  readonly sharedIndexes: readonly MountedIndex[]
  readonly hasUniqueIndex: boolean
}

/** A part of the state that the conversion treats in one way. */
type Segment = ConvertedSegment | (Span & { readonly kind: 'plain' | 'rebuilt' })

/** An old form that was removed, with its key in the collection, and with the rows that it had in the old unique indexes. */
type Removal = { readonly key: ByteKey; readonly old: Buffer; readonly rows: readonly ByteKey[] }

/** The stored cursor is this text, or else a `k` and a key without the prefix of its state. */
const endMark = 'end'

export class ConversionLayer implements EntrySource {
  readonly record: UnfinishedConversion
  readonly start: ByteKey
  readonly end: ByteKey
  /** The cursor of the live database. */
  cursor: ByteKey
  readonly #below: EntrySource
  /** The key prefix of the new forms beside the state, for each kind of segment. */
  readonly #beside: Readonly<Record<Segment['kind'], ByteKey>>
  readonly #segments: readonly Segment[]
  readonly #cursors = new WeakMap<LevelSnapshot, ByteKey>()
  /** False while the extra key space is known to be empty, which saves a read for each entry. */
  #mayHaveExtra = true
  readonly #owners: FirstOwners
  readonly #waitingPrefix: ByteKey
  /** False while no entry is known to wait for a unique value. */
  #mayHaveWaiting = true

  constructor(record: UnfinishedConversion, code: InPlaceCode, below: EntrySource) {
    this.record = record
    this.start = toKeySpacePrefix(record.state)
    this.end = toPrefixUpperBound(this.start)
    this.#below = below
    const extra = toKeySpacePrefix(toLossyEntriesKeySpace(record.space))
    this.#beside = { plain: this.start, converted: extra, rebuilt: toKeySpacePrefix(record.space) }
    this.#segments = listSegments(record, code, { from: this.start, to: this.end })
    this.#owners = new FirstOwners(record, (writes, key) => this.#readThrough(writes, key))
    this.#waitingPrefix = toWaitingPrefix(record)
    this.cursor = this.readCursor()
  }

  /** Adds the write that records a conversion whose entries all have the new form. */
  static markAsSwept(record: UnfinishedConversion, writes: WriteLayer): void {
    writes.entries.set(toCursorKey(record), byteKeyToBuffer(endMark))
  }

  /** Lists the parts of the state between two keys that a sweep rewrites. */
  listChangedSpans(from: ByteKey, to: ByteKey): Span[] {
    const changed = this.#segments.filter(each => each.kind !== 'plain')
    return changed.map(each => clip(each, { from, to })).filter(each => each.from < each.to)
  }

  /** The ranges of the old entries that the new version does not see. */
  get hiddenRanges(): ByteKeyRange[] {
    return this.#segments.filter(each => each.kind === 'rebuilt').map(toRange)
  }

  /** Finds out whether the extra key space is empty, and whether an entry waits. Call it before the first write. */
  async inspectExtra(snapshot: LevelSnapshot): Promise<void> {
    const extra = this.#below.entries(toPrefixKeyRange(this.#beside.converted), { ...bulkReadOptions, snapshot })
    this.#mayHaveExtra = (await takeFirst(extra, 1)).length > 0
    const listWaiting = () =>
      this.#below.entries(toPrefixKeyRange(this.#waitingPrefix), { ...bulkReadOptions, snapshot })
    this.#mayHaveWaiting = this.#mayHaveExtra && (await takeFirst(listWaiting(), 1)).length > 0
  }

  readCursor(snapshot?: LevelSnapshot): ByteKey {
    const stored = this.#below.read(toCursorKey(this.record), snapshot)?.toString('latin1') ?? ''
    return stored === endMark ? this.end : this.start + stored.slice(1)
  }

  /** Notes the cursor that a new snapshot contains. */
  noteSnapshot(snapshot: LevelSnapshot, cursor: ByteKey): void {
    this.#cursors.set(snapshot, cursor)
  }

  read(key: ByteKey, snapshot?: LevelSnapshot): Buffer | undefined {
    const segment = this.#findOldSegment(key, this.#cursorOf(snapshot))
    if (segment === undefined) return this.#below.read(key, snapshot)
    const beside = this.#readBeside(segment, key, snapshot)
    if (beside !== undefined || segment.kind !== 'converted') return beside
    const old = this.#below.read(key, snapshot)
    return old && segment.conversion.up(old)
  }

  entries(range: ByteKeyRange, options: ReadOptions): EntryChunkIterator {
    const cursor = this.#cursorOf(options.snapshot)
    const span = {
      from: range.lowerInside ? range.lower : `${range.lower}\0`,
      to: range.upperInside ? `${range.upper}\0` : range.upper
    }
    if (span.to <= cursor || span.from >= this.end) return this.#below.entries(range, options)
    const all: Segment[] = [
      { kind: 'plain', from: '', to: cursor },
      ...this.#segments.map(each => clip(each, { from: cursor, to: this.end })),
      { kind: 'plain', from: this.end, to: span.to }
    ]
    const parts = all.map(each => clip(each, span)).filter(each => each.from < each.to)
    return chainEntryIterators(
      (options.reverse ? parts.reverse() : parts).map(each => () => this.#iterate(each, options))
    )
  }

  /** Returns the writes to the state below that store these writes of the new version. */
  translate(writes: WriteLayer): WriteLayer {
    if (this.cursor === this.end) return writes
    const translated = new WriteLayer()
    const converted: Array<[ConvertedSegment, ByteKey, Buffer | null]> = []
    for (const [key, value] of writes.entries) {
      const segment = this.#findOldSegment(key, this.cursor)
      if (segment === undefined) translated.entries.set(key, value)
      else if (segment.kind === 'converted') converted.push([segment, key, value])
      else this.#writeBeside(translated, segment, key, value)
    }
    // Remove all old forms first, because one command can move a unique value from one entry to another.
    const removals = converted.map(([segment, key]) => this.#removeOldForm(translated, segment, key))
    for (const [segment, key, value] of converted) this.#addOldForm(translated, segment, key, value)
    for (const [i, [segment]] of converted.entries()) this.#recordFirstOwner(translated, segment, removals[i])
    return translated
  }

  /** Plans to store the next entries in the new form. No other write may happen until the result is stored. */
  async planSweepStep(count: number, snapshot: LevelSnapshot): Promise<CursorMove> {
    const writes = new WriteLayer()
    const segment = this.#segments.find(each => each.kind !== 'plain' && each.to > this.cursor)
    if (segment === undefined) return this.#toMove(writes, this.end)
    const span = clip(segment, { from: this.cursor, to: this.end })
    const part = await takeFirst(this.#iterateForms(span, { ...bulkReadOptions, snapshot }), count)
    for (const forms of part) {
      const [[key, below, beside], value] = [forms, toNewForm(segment, forms)]
      if (segment.kind === 'converted' && segment.oldIndexes.length > 0)
        this.#recordFirstOwner(writes, segment, this.#removeOldForm(writes, segment, key))
      if (value !== below || writes.entries.has(key)) writes.entries.set(key, value ?? null)
      if (beside === undefined) continue
      this.#writeBeside(writes, segment, key, null)
      this.#setWaiting(writes, key, false)
    }
    const [last] = part.at(-1) ?? []
    return this.#toMove(writes, last === undefined ? segment.to : `${last}\0`)
  }

  /** Like {@link planSweepStep}, but returns the entries before the cursor to the old form. */
  async planStepBack(count: number, snapshot: LevelSnapshot): Promise<CursorMove> {
    const writes = new WriteLayer()
    const segment = this.#segments.findLast(each => each.kind !== 'plain' && each.from < this.cursor)
    if (segment === undefined) return this.#toMove(writes, this.start)
    const range = toRange(clip(segment, { from: this.start, to: this.cursor }))
    const part = await takeFirst(this.#below.entries(range, { ...bulkReadOptions, reverse: true, snapshot }), count)
    for (const [key, value] of part) {
      writes.entries.set(key, null)
      if (segment.kind !== 'converted') this.#writeBeside(writes, segment, key, value)
      else {
        this.#addOldForm(writes, segment, key, value)
        // The order of the keys has given these values to this entry, so it must not pass as their first owner.
        for (const row of listUniqueRows(segment.oldIndexes, writes.get(key)))
          this.#owners.record(writes, row, unknownOwner)
      }
    }
    return this.#toMove(writes, part.at(-1)?.[0] ?? segment.from)
  }

  /**
   * Gives each waiting entry its old form, if its unique values are free now or were its own before the upgrade. The cursor must be at the
   * start, and the new version must have ended. Store each result in one batch below this layer, before you take the next one. The new
   * version's entries stay the same, so a kill does no harm.
   */
  async *planSettlement(): AsyncGenerator<WriteLayer> {
    // A displaced entry can free a value for which another entry waits. So a second round follows, which displaces no entry.
    for (const mayDisplace of this.#mayHaveWaiting ? [true, false] : []) {
      const notes = this.#below.entries(toPrefixKeyRange(this.#waitingPrefix), bulkReadOptions)
      for await (const part of iterateEntryChunks(notes)) {
        const writes = new WriteLayer()
        for (const [note] of part)
          this.#settle(writes, this.start + note.slice(this.#waitingPrefix.length), mayDisplace)
        if (writes.entries.size > 0) yield writes
      }
    }
  }

  #toMove(writes: WriteLayer, cursor: ByteKey): CursorMove {
    const stored = cursor === this.end ? endMark : `k${cursor.slice(this.start.length)}`
    writes.entries.set(toCursorKey(this.record), byteKeyToBuffer(stored))
    return { writes, cursor }
  }

  /** A snapshot that this layer has not seen is older than the layer. Only a revert adds a layer then, and begins at the end. */
  #cursorOf(snapshot: LevelSnapshot | undefined): ByteKey {
    return snapshot === undefined ? this.cursor : (this.#cursors.get(snapshot) ?? this.end)
  }

  /** Returns the segment of a key that the state below does not hold in its new form. */
  #findOldSegment(key: ByteKey, cursor: ByteKey): Segment | undefined {
    if (key < cursor) return undefined
    for (const segment of this.#segments) if (key < segment.to) return segment.kind === 'plain' ? undefined : segment
    return undefined
  }

  /** Returns `undefined` if the entry had no row in an old unique index. */
  #removeOldForm(
    writes: WriteLayer,
    { from: prefix, oldIndexes, hasUniqueIndex }: ConvertedSegment,
    key: ByteKey
  ): Removal | undefined {
    const old = oldIndexes.length === 0 ? undefined : this.#readThrough(writes, key)
    writes.entries.set(key, null)
    if (old === undefined) return undefined
    const read = (each: ByteKey) => (each === key ? old : this.#readThrough(writes, each))
    const rows: ByteKey[] = []
    for (const [row] of planEntryWrites({ read }, { prefix, indexes: oldIndexes }, key.slice(prefix.length), null)) {
      writes.entries.set(row, null)
      if (hasUniqueIndex && oldIndexes.some(each => each.isUnique && row.startsWith(each.prefix))) rows.push(row)
    }
    return rows.length === 0 ? undefined : { key: key.slice(prefix.length), old, rows }
  }

  /** Records an entry as the first owner of the unique values that it no longer has after `writes`. */
  #recordFirstOwner(writes: WriteLayer, { oldIndexes }: ConvertedSegment, removal: Removal | undefined): void {
    const left = removal?.rows.filter(row => writes.get(row)?.toString('latin1') !== removal.key) ?? []
    if (removal === undefined || left.length === 0) return
    for (const each of listUniqueRows(oldIndexes, removal.old))
      if (left.includes(each.row)) this.#owners.record(writes, each, removal.key)
  }

  /** Stores a value under a key that has no old form. `null` only removes the key from the extra key space. */
  #addOldForm(writes: WriteLayer, segment: ConvertedSegment, key: ByteKey, value: Buffer | null): void {
    const { bytes = null, isLossless = false } = value
      ? segment.conversion.down(key.slice(segment.from.length), value)
      : {}
    const isStored = bytes !== null && this.#tryToStore(writes, segment, key, bytes, isLossless)
    if (segment.hasUniqueIndex) this.#setWaiting(writes, key, bytes !== null && !isStored)
    if (value !== null && !(isStored && isLossless)) this.#writeBeside(writes, segment, key, value)
    else if (this.#readBeside(segment, key) !== undefined) this.#writeBeside(writes, segment, key, null)
  }

  /** Returns false, and writes nothing, if the entry must wait for a value in a unique index of the old version. */
  #tryToStore(writes: WriteLayer, segment: ConvertedSegment, key: ByteKey, old: Buffer, isLossless: boolean): boolean {
    const { from: prefix, oldIndexes, sharedIndexes } = segment
    const owner = byteKeyToBuffer(key.slice(prefix.length))
    // The new version has written its rows in the shared indexes. An old form that has lost a field needs other rows there.
    const missing = listRows(isLossless ? [] : sharedIndexes, key.slice(prefix.length), old).filter(
      ({ row }) => this.#readThrough(writes, row)?.equals(owner) !== true
    )
    // The new version could still give such a value to another entry.
    const uncertain = missing.length === 0 ? [] : listUniqueRows(sharedIndexes, old)
    if (uncertain.some(({ row }) => missing.some(each => each.row === row))) return false
    try {
      if (oldIndexes.length === 0) writes.entries.set(key, old)
      else this.#writeWithRows(writes, prefix, oldIndexes, key, old)
    } catch (error) {
      if (error instanceof Failed) return false
      throw error
    }
    for (const { row } of missing) writes.entries.set(row, owner)
    return true
  }

  #setWaiting(writes: WriteLayer, key: ByteKey, isWaiting: boolean): void {
    if (!(this.#mayHaveWaiting ||= isWaiting)) return
    const note = this.#waitingPrefix + key.slice(this.start.length)
    if (isWaiting) writes.entries.set(note, Buffer.of(1))
    else if (this.#readThrough(writes, note) !== undefined) writes.entries.set(note, null)
  }

  #settle(writes: WriteLayer, key: ByteKey, mayDisplace: boolean): void {
    const segment = this.#findOldSegment(key, this.start)
    // Instar 0.6.0 does not maintain the notes, so a note can be stale.
    if (segment?.kind !== 'converted' || this.#readThrough(writes, key) !== undefined) return
    const [{ from: prefix, conversion }, value] = [segment, this.#readNewForm(writes, segment, key)]
    const { bytes = null, isLossless = false } = value ? conversion.down(key.slice(prefix.length), value) : {}
    if (bytes === null) return
    const indexes = [...segment.oldIndexes, ...segment.sharedIndexes]
    const contested = listUniqueRows(indexes, bytes).flatMap(row => {
      const rival = prefix + (this.#readThrough(writes, row.row)?.toString('latin1') ?? key.slice(prefix.length))
      const isHeld = listUniqueRows([row.index], this.#readThrough(writes, rival)).some(each => each.row === row.row)
      return isHeld ? { rival, claim: this.#findClaim(writes, segment, row, key, rival) } : []
    })
    if (contested.length > 0 && !(mayDisplace && displacesRivals(contested.map(each => each.claim)))) return
    for (const rival of new Set(contested.map(each => each.rival))) {
      this.#writeBeside(writes, segment, rival, this.#readNewForm(writes, segment, rival) ?? null)
      this.#recordFirstOwner(writes, segment, this.#removeOldForm(writes, segment, rival))
      this.#setWaiting(writes, rival, true)
    }
    this.#writeWithRows(writes, prefix, indexes, key, bytes)
    this.#setWaiting(writes, key, false)
    if (isLossless) this.#writeBeside(writes, segment, key, null)
  }

  /** Finds out whether a waiting entry or its rival had a value before the upgrade. */
  #findClaim(writes: WriteLayer, segment: ConvertedSegment, row: UniqueRow, key: ByteKey, rival: ByteKey): Claim {
    const owner = this.#owners.find(writes, row) ?? rival.slice(segment.from.length)
    const [isEntry, isRival] = [key, rival].map(each =>
      owner === unknownOwner ? this.#restoresUniqueValues(writes, segment, each) : each === segment.from + owner
    )
    return isEntry === isRival ? undefined : isEntry === true ? 'entry' : 'rival'
  }

  /** Whether `down` and then `up` give an entry its own unique values again. That holds for each entry that has kept them since the upgrade. */
  #restoresUniqueValues(writes: WriteLayer, segment: ConvertedSegment, key: ByteKey): boolean {
    const [{ conversion }, value] = [segment, this.#readNewForm(writes, segment, key)]
    const indexes = conversion.types.new.indexes.map(each => ({ ...each, prefix: `${each.name}!` }))
    const list = (bytes: Buffer | null | undefined) => listUniqueRows(indexes, bytes).map(each => each.row)
    try {
      const old = value && conversion.down(key.slice(segment.from.length), value).bytes
      return isSameJson(list(value), list(old && conversion.up(old)))
    } catch {
      // The upgrade cannot have produced an entry for which `up` throws.
      return false
    }
  }

  #readNewForm(writes: WriteLayer, segment: ConvertedSegment, key: ByteKey): Buffer | undefined {
    const beside = this.#readThrough(writes, this.#toKeyBeside(segment, key))
    return toNewForm(segment, [key, this.#readThrough(writes, key), beside])
  }

  #writeWithRows(
    writes: WriteLayer,
    prefix: ByteKey,
    indexes: readonly MountedIndex[],
    key: ByteKey,
    bytes: Buffer | null
  ): void {
    const read = (each: ByteKey) => this.#readThrough(writes, each)
    for (const write of planEntryWrites({ read }, { prefix, indexes }, key.slice(prefix.length), bytes))
      writes.entries.set(...write)
  }

  #readThrough(writes: WriteLayer, key: ByteKey): Buffer | undefined {
    const written = writes.get(key)
    return written === undefined ? this.#below.read(key) : (written ?? undefined)
  }

  #readBeside(segment: Segment, key: ByteKey, snapshot?: LevelSnapshot): Buffer | undefined {
    return this.#isEmptyBeside(segment) ? undefined : this.#below.read(this.#toKeyBeside(segment, key), snapshot)
  }

  #writeBeside(writes: WriteLayer, segment: Segment, key: ByteKey, value: Buffer | null): void {
    this.#mayHaveExtra ||= segment.kind === 'converted'
    writes.entries.set(this.#toKeyBeside(segment, key), value)
  }

  #isEmptyBeside({ kind }: Segment): boolean {
    return kind === 'converted' && !this.#mayHaveExtra
  }

  #toKeyBeside({ kind }: Segment, key: ByteKey): ByteKey {
    return key === this.end ? toPrefixUpperBound(this.#beside[kind]) : this.#beside[kind] + key.slice(this.start.length)
  }

  #iterate(segment: Segment, options: ReadOptions): EntryChunkIterator {
    if (segment.kind === 'plain') return this.#below.entries(toRange(segment), options)
    if (segment.kind === 'rebuilt') return this.#iterateBeside(segment, options)
    const source = this.#iterateForms(segment, options)
    return {
      next: async count => (await source.next(count)).map(forms => [forms[0], toNewForm(segment, forms) as Buffer]),
      close: () => source.close()
    }
  }

  /** Returns the new forms beside the state, under their keys in the state. */
  #iterateBeside(segment: Segment, options: ReadOptions): EntryChunkIterator {
    if (this.#isEmptyBeside(segment)) return chainEntryIterators([])
    const [from, to] = [this.#toKeyBeside(segment, segment.from), this.#toKeyBeside(segment, segment.to)]
    const source = this.#below.entries(toRange({ from, to }), options)
    const toStateKey = (key: ByteKey): ByteKey => this.start + key.slice(this.#beside[segment.kind].length)
    return {
      next: async count => (await source.next(count)).map(([key, value]) => [toStateKey(key), value]),
      close: () => source.close()
    }
  }

  #iterateForms(segment: Segment, options: ReadOptions): ChunkIterator<StoredForms> {
    return joinByKey(
      this.#below.entries(toRange(segment), options),
      this.#iterateBeside(segment, options),
      options.reverse
    )
  }
}

/** Divides a state into segments, in the order of their keys. */
function listSegments(record: UnfinishedConversion, { conversions }: InPlaceCode, state: Span): Segment[] {
  const { kept, converted, rebuilt, rebuildsUntyped } = record.layout
  const toSegment = (name: string): Segment => {
    const from = toCollectionPrefix(state.from, name)
    const span = { from, to: toPrefixUpperBound(from) }
    if (!converted.includes(name)) return { kind: kept.includes(name) ? 'plain' : 'rebuilt', ...span }
    const conversion = conversions.get(name)?.inTimeZone(record.timeZone)
    if (conversion === undefined) throw new TypeError(`version ${record.version} has no conversion of ${name}`)
    const { indexes } = conversion.types.old
    const [oldIndexes, sharedIndexes] = [
      mountIndexes(indexes, record.oldIndexes),
      mountIndexes(indexes, record.sharedIndexes)
    ]
    const hasUniqueIndex = indexes.some(each => each.isUnique)
    return { kind: 'converted', ...span, conversion, oldIndexes, sharedIndexes, hasUniqueIndex }
  }
  const collections = [...kept, ...converted, ...rebuilt].map(toSegment).sort((a, b) => (a.from < b.from ? -1 : 1))
  const untypedBefore = (i: number): Segment => ({
    kind: rebuildsUntyped ? 'rebuilt' : 'plain',
    from: collections[i - 1]?.to ?? state.from,
    to: collections[i]?.from ?? state.to
  })
  return [...collections.flatMap((each, i) => [untypedBefore(i), each]), untypedBefore(collections.length)]
}

function toNewForm(segment: Segment, [, below, beside]: StoredForms): Buffer | undefined {
  return beside ?? (below && segment.kind === 'converted' ? segment.conversion.up(below) : undefined)
}

function clip<S extends Span>(span: S, { from, to }: Span): S {
  return { ...span, from: span.from < from ? from : span.from, to: span.to > to ? to : span.to }
}

function toRange({ from, to }: Span): ByteKeyRange {
  return { lower: from, lowerInside: true, upper: to, upperInside: false }
}
