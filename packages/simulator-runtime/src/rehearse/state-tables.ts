// Views the state of a class as tables. Each collection is a table, and so is each other outermost sublevel or key prefix.

import { isDeclaredLoss, nameSuggestsTemporaryData, toOneLine } from '@instar/formats'
import { LazyStateEntry, splitSublevelKey } from '../build/state-mapping.js'
import type { CollectionTypes } from '../collections/collection-type.js'
import { toCollectionPrefix } from '../collections/indexes.js'
import { createNameLookup } from '../definition/derive/data-names.js'
import type { StateDatabase } from '../state/database.js'
import { stripKeySpacePrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import { iterateEntriesExcept, iterateEntryChunks } from '../state/merged-entries.js'
import { toPrefixKeyRange } from '../state/view.js'
import { byteKeyToBuffer, type ByteKey } from '../state/write-layer.js'

/** One state in the rehearsal's copy. */
export interface CountedState {
  readonly db: StateDatabase
  readonly space: string
  readonly collections: CollectionTypes
  /** The names of the collections that cannot have lost anything, and are not read. */
  readonly skipped: readonly string[]
  /** Runs after each chunk that the count has read. It throws to end the count. */
  readonly onProgress: () => void
}

/** A full database key, and its value. */
export type StoredEntry = readonly [key: ByteKey, value: Buffer]

/** The names that decide to which table an entry belongs. */
export interface TableNames {
  /** The names of the data that the authors drop on purpose. */
  readonly declared: readonly string[]
  /** The names of all collections, including those that the upgrade does not know. */
  readonly collections: ReadonlySet<string>
}

/** The entries that share one name. */
export interface StateTable {
  readonly name: string
  /** `other` is data outside collections whose loss stops a release. */
  readonly kind: 'collection' | 'declared' | 'temporary' | 'other'
  /** The number of entries in the old and in the new state. */
  before: number
  after: number
}

/** The name of the tables that hold the keys without a prefix. */
export const sharedTableName = '*'
const nameCharactersMax = 100
/** A state can name its sublevels after its data, such as its users. Further ones join the shared table, which bounds the memory. */
const tablesMax = 100_000

/** Yields all entries of a state in chunks, in the order of their keys. */
export async function* scanState(state: CountedState): AsyncGenerator<readonly StoredEntry[]> {
  const prefix = toKeySpacePrefix(state.space)
  const skipped = state.skipped.map(name => toCollectionPrefix(prefix, name))
  for await (const part of iterateEntryChunks(iterateEntriesExcept(state.db, toPrefixKeyRange(prefix), skipped))) {
    state.onProgress()
    yield part
  }
}

/** Returns the value that a state has under the key of another state's entry. */
export function readSameKey({ db, space }: CountedState, key: ByteKey): Buffer | undefined {
  return db.getSync(byteKeyToBuffer(toKeySpacePrefix(space) + stripKeySpacePrefix(key)))
}

/** The tables of an old and a new state. */
export class StateTables {
  readonly #names: TableNames
  /** A declared name with a colon or a slash can cover a part of a sublevel or of a prefix. */
  readonly #findDeclaredPart: ((entry: LazyStateEntry) => { readonly name: string } | undefined) | undefined
  readonly #tables = new Map<string, StateTable>()
  /** The keys of one table follow each other. */
  #last: { readonly path: string; readonly table: StateTable } | undefined

  constructor(names: TableNames) {
    const parts = names.declared.filter(name => /[:/]/.test(name)).map(name => ({ name }))
    this.#names = names
    this.#findDeclaredPart = parts.length === 0 ? undefined : createNameLookup(parts)
  }

  list(): StateTable[] {
    return [...this.#tables.values()]
  }

  /**
   * Returns the table of an entry: its outermost sublevel, or else its key up to the first colon or slash. Outside collections, all data
   * that one declared name covers is one table.
   */
  find([key, value]: StoredEntry): StateTable {
    const { names, rest } = splitSublevelKey(stripKeySpacePrefix(key))
    const [sublevel = ''] = names
    if (this.#names.collections.has(sublevel)) return this.#get('collection', sublevel)
    const part = this.#findDeclaredPart?.(new LazyStateEntry(stripKeySpacePrefix(key), value))
    if (part !== undefined) return this.#get('declared', part.name)
    const prefix = names[0] ?? /^[^:/]+(?=[:/])/.exec(rest)?.[0]
    if (prefix === undefined) return this.#classify(rest, rest, sharedTableName)
    const path = [prefix, ...names.slice(1)].join('/')
    if (this.#last?.path !== path) this.#last = { path, table: this.#classify(prefix, path) }
    return this.#last.table
  }

  #classify(bytes: ByteKey, path: ByteKey, tableName?: string): StateTable {
    const name = toDeclarableName(bytes)
    const declaration = this.#names.declared.find(each => isDeclaredLoss([each], name))
    if (declaration !== undefined) return this.#get('declared', declaration)
    const kind = nameSuggestsTemporaryData(byteKeyToBuffer(path).toString()) ? 'temporary' : 'other'
    const hasRoom = this.#tables.size < tablesMax || this.#tables.has(`${kind} ${name}`)
    return this.#get(kind, tableName ?? (hasRoom ? name : sharedTableName))
  }

  #get(kind: StateTable['kind'], name: string): StateTable {
    return this.#tables.getOrInsertComputed(`${kind} ${name}`, () => ({ name, kind, before: 0, after: 0 }))
  }
}

/** Returns the name of a sublevel, a prefix or a key, as the authors declare it. */
export function toDeclarableName(bytes: ByteKey): string {
  return toOneLine(byteKeyToBuffer(bytes).toString()).slice(0, nameCharactersMax)
}
