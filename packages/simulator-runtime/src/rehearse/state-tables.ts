// Views the state of a class as tables, so that the rules for a program's tables apply to it. Each collection is a table, and its
// top-level fields are the columns. Each other sublevel or key prefix is a table without columns.

import { isDeclaredLoss, nameSuggestsTemporaryData, toOneLine, type TableInventory } from '@instar/formats'
import type { StateDatabase } from '../state/database.js'
import { LazyStateEntry, splitSublevelKey } from '../build/state-mapping.js'
import type { CollectionType, CollectionTypes } from '../collections/collection-type.js'
import { toCollectionPrefix } from '../collections/indexes.js'
import { decodeStoredValue } from '../collections/stored-value.js'
import { createNameLookup } from '../definition/derive/data-names.js'
import { inspectValidator } from '../definition/derive/shapes/inspect.js'
import { listUnionOptions } from '../definition/derive/shapes/shape.js'
import { isObjectWithFields } from '../definition/derive/values.js'
import { stripKeySpacePrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import { iterateEntriesExcept, iterateEntryChunks } from '../state/merged-entries.js'
import { toPrefixKeyRange } from '../state/view.js'
import { byteKeyToBuffer, type ByteKey } from '../state/write-layer.js'

/** One state in the rehearsal's copy. A scan of it throws once `signal` has aborted. */
export interface CountedState {
  readonly db: StateDatabase
  readonly space: string
  readonly collections: CollectionTypes
  /** The names of the data that the authors drop on purpose. */
  readonly declared: readonly string[]
  /** The names of the collections that cannot have lost anything, and are not read. */
  readonly skipped: readonly string[]
  readonly signal: AbortSignal
}

/** A full database key, and its value. */
export type StoredEntry = readonly [key: ByteKey, value: Buffer]

/** The counts of one state. */
export interface StateTables {
  /** The number of all entries, including those that belong to no table. */
  readonly entries: number
  readonly tables: ReadonlyMap<string, TableInventory>
}

interface TableSelection {
  /** The tables to list even if they are empty, each with the fields to count. */
  readonly known: ReadonlyMap<string, readonly string[]>
  /** The most further tables. The entries of any others join {@link sharedTable}. */
  readonly othersMax: number
}

/** The table of the keys without a prefix, and of the sublevels that have no table of their own. */
export const sharedTable = '*'
/** The only column of a collection whose values have no declared fields. */
const wholeValueColumn = 'value'
const nameCharactersMax = 100
const blankValues = ['0', '[]', '{}'].map(text => Buffer.from(text))

/** Counts the entries of each table, and the filled cells of the selected fields. */
export async function countTables(state: CountedState, { known, othersMax }: TableSelection): Promise<StateTables> {
  const findName = createTableNamer(state)
  const createCounter = (name: string) => new TableCounter(name, known.get(name) ?? [], state.collections.get(name))
  const counters = new Map([sharedTable, ...known.keys()].map(name => [name, createCounter(name)]))
  const sizeMax = counters.size + othersMax
  let entries = 0
  for await (const part of scanState(state)) {
    entries += part.length
    for (const entry of part) {
      const name = findName(entry)
      if (name === undefined) continue
      if (!counters.has(name) && counters.size < sizeMax) counters.set(name, createCounter(name))
      ;(counters.get(name) ?? counters.get(sharedTable))?.add(entry)
    }
  }
  return { entries, tables: new Map([...counters].map(([name, each]) => [name, each.toInventory()])) }
}

/** Yields all entries of a state in chunks. */
export async function* scanState({ db, space, skipped, signal }: CountedState): AsyncGenerator<readonly StoredEntry[]> {
  const prefix = toKeySpacePrefix(space)
  const prefixes = skipped.map(name => toCollectionPrefix(prefix, name))
  for await (const part of iterateEntryChunks(iterateEntriesExcept(db, toPrefixKeyRange(prefix), prefixes))) {
    signal.throwIfAborted()
    yield part
  }
}

/**
 * Returns a function that names the table of an entry: its outermost sublevel, or else its key up to the first colon or slash. Outside
 * collections, all data that one name in `declared` covers is one table, and temporary data has no table.
 */
export function createTableNamer({ collections, declared }: CountedState): (entry: StoredEntry) => string | undefined {
  const nameGroup = (bytes: ByteKey, isPrefix: boolean): string | undefined => {
    const name = toOneLine(byteKeyToBuffer(bytes).toString()).slice(0, nameCharactersMax)
    if (isPrefix && collections.has(bytes)) return bytes
    if (nameSuggestsTemporaryData(name)) return undefined
    return declared.find(each => isDeclaredLoss([each], name)) ?? (isPrefix && name !== '' ? name : sharedTable)
  }
  // Such a name can cover a part of a sublevel or of a prefix.
  const parts = declared.filter(name => /[:/]/.test(name))
  const findPart = createNameLookup(parts.map(name => ({ name })))
  // The keys of one table follow each other, so remember the last name.
  let last: { readonly prefix: ByteKey; readonly name: string | undefined } | undefined
  return ([key, value]) => {
    const { names, rest } = splitSublevelKey(stripKeySpacePrefix(key))
    const isUntyped = parts.length > 0 && !collections.has(names[0] ?? '')
    const part = isUntyped ? findPart(new LazyStateEntry(stripKeySpacePrefix(key), value)) : undefined
    if (part !== undefined) return part.name
    const prefix = names[0] ?? /^[^:/]*(?=[:/])/.exec(rest)?.[0]
    // Even an object that was never used can have an entry such as `size: 0`.
    if (prefix === undefined) return blankValues.some(each => each.equals(value)) ? undefined : nameGroup(rest, false)
    if (last?.prefix !== prefix) last = { prefix, name: nameGroup(prefix, true) }
    return last.name
  }
}

/** Lists the columns of a collection. The keys of a record are stored data, so they are no columns. */
export function listColumns(type: CollectionType): string[] {
  const fields = listDeclaredFields(type)
  return fields.length > 0 ? fields : [wholeValueColumn]
}

function listDeclaredFields({ definition }: CollectionType): string[] {
  const options = listUnionOptions(inspectValidator(definition.value))
  return [...new Set(options.flatMap(each => (each.kind === 'object' ? Object.keys(each.fields) : [])))]
}

class TableCounter {
  readonly #name: string
  readonly #hasFields: boolean
  readonly #columns: Array<{ readonly name: string; filled: number; varies: boolean; first?: string }>
  #rows = 0

  constructor(name: string, columns: readonly string[], type: CollectionType | undefined) {
    this.#name = name
    this.#hasFields = type !== undefined && listDeclaredFields(type).length > 0
    this.#columns = columns.map(each => ({ name: each, filled: 0, varies: false }))
  }

  add([, bytes]: StoredEntry): void {
    this.#rows++
    if (this.#columns.length === 0) return
    const value = maybeDecode(bytes)
    const fields = isObjectWithFields(value) ? value : {}
    for (const column of this.#columns) {
      const cell = this.#hasFields ? fields[column.name] : value
      if (!isFilled(cell)) continue
      column.filled++
      if (column.varies) continue
      const text = JSON.stringify(cell, (_, part: unknown) => (typeof part === 'bigint' ? String(part) : part))
      column.varies = text !== (column.first ??= text)
    }
  }

  toInventory(): TableInventory {
    const columns = this.#columns.map(({ name, filled, varies }) => ({ name, filled, varies }))
    return { name: this.#name, rows: this.#rows, isPermanent: true, parents: [], columns }
  }
}

function maybeDecode(bytes: Buffer): unknown {
  try {
    return decodeStoredValue(bytes)
  } catch {
    // Such an entry has no filled cell. If the transform has written it, the rehearsal's validation names it.
    return undefined
  }
}

function isFilled(cell: unknown): boolean {
  if (Array.isArray(cell)) return cell.length > 0
  return isObjectWithFields(cell) ? Object.keys(cell).length > 0 : cell !== undefined && cell !== null && cell !== ''
}
