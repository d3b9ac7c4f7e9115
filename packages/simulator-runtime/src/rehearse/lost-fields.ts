// Compares the top-level fields of collections, by the rules for the columns of a program's tables (docs/concepts/health.md#the-count).
// Those rules follow values from one column to another. So keys and the data outside collections get columns too, but lose none.

import {
  chooseSampleSize,
  ColumnProfiler,
  compareInventories,
  type DataInventory,
  type Finding,
  type TableInventory
} from '@instar/formats'
import { splitSublevelKey } from '../build/state-mapping.js'
import type { CollectionType, CollectionTypes } from '../collections/collection-type.js'
import { decodeStoredValue } from '../collections/stored-value.js'
import { isFilled } from '../definition/derive/backfill.js'
import type { OldAndNew } from '../definition/derive/link.js'
import { listFieldsWithDeclaredLoss } from '../definition/derive/losses.js'
import { inspectValidator } from '../definition/derive/shapes/inspect.js'
import { listUnionOptions } from '../definition/derive/shapes/shape.js'
import { isObjectWithFields } from '../definition/derive/values.js'
import type { CompletedTransform } from '../open/apply-plan.js'
import { stripKeySpacePrefix } from '../state/key-spaces.js'
import { byteKeyToBuffer } from '../state/write-layer.js'
import type { StoredEntry } from './state-tables.js'

/** The fields of one old collection that may lose values. */
interface ComparedFields {
  /** The name of the collection in the new version. */
  readonly successor: string
  readonly fields: ReadonlyArray<OldAndNew<string>>
  /** Whether `loses` covers these fields. That excuses values that have become equal, but not emptied ones. */
  readonly isLossy: boolean
}

type Entries = AsyncIterable<readonly StoredEntry[]>

/** The only column of a value without fields. */
const wholeValueColumn = 'value'
/** The table of all data outside collections. Neither this name nor that of a key's column can be declared in a class. */
const untypedTable = '(entries)'
const untypedColumnsMax = 100

/**
 * Selects the fields to compare in each old collection. A derived conversion has already proved that `down` restores each field, unless its
 * change declares a loss. After other transforms, the count compares all fields but those that a change removes.
 */
export function selectComparedFields({
  collections,
  derived,
  changes
}: CompletedTransform): Map<string, ComparedFields> {
  const removed = changes.flatMap(({ removed, loses }) =>
    Object.keys({ ...removed, ...(typeof loses === 'object' && loses) })
  )
  return new Map(
    [...collections.old].map(([name, type]): [string, ComparedFields] => {
      const pair = derived?.derivation.collections?.find(each => each.old === name)
      const successor = pair?.new ?? name
      const nextType = collections.new.get(successor)
      const kept = nextType === undefined ? [] : listColumns(nextType)
      const lossy = pair === undefined ? 'all' : listFieldsWithDeclaredLoss(pair.value)
      const own = listColumns(type).filter(
        each => kept.includes(each) || (pair === undefined && !removed.includes(each))
      )
      const fields = lossy === 'all' ? own.map(each => ({ old: each, new: each })) : lossy
      return [name, { successor, fields, isLossy: pair !== undefined }]
    })
  )
}

/** Reports the fields that have lost values, under names such as `issues.title`. It reads no entry unless a field is compared. */
export async function findLostFields(
  compared: ReadonlyMap<string, ComparedFields>,
  types: OldAndNew<CollectionTypes>,
  entries: OldAndNew<Entries>,
  declared: readonly string[]
): Promise<Finding[]> {
  const subjects = new Map<string, ComparedFields>(
    [...compared].flatMap(([name, each]) => each.fields.map(field => [`${name}.${field.old}`, each] as const))
  )
  if (subjects.size === 0) return []
  const sampleSize = chooseSampleSize(untypedColumnsMax + [...types.new.values()].flatMap(listColumns).length)
  const before = await countColumns(entries.old, types.old, sampleSize)
  const after = (await countColumns(entries.new, types.new, sampleSize)).map(each => restoreOldNames(each, compared))
  const { findings } = compareInventories(toInventory(before), toInventory(after), { declared })
  return findings.filter(({ check, subject }) => {
    const fields = subjects.get(subject)
    return fields !== undefined && !(fields.isLossy && check === 'variety')
  })
}

/** Gives a new table and its columns the names that they had before a derived upgrade has renamed them. */
function restoreOldNames(table: TableInventory, compared: ReadonlyMap<string, ComparedFields>): TableInventory {
  const predecessors = [...compared].filter(([, each]) => each.successor === table.name)
  const [name, { fields = [] } = {}] = predecessors.find(([, each]) => each.isLossy) ?? predecessors[0] ?? []
  // Another collection or field may have taken an old name.
  const columns = table.columns.map(column => {
    const isTaken = fields.some(each => each.old === column.name)
    const old = fields.find(each => each.new === column.name)?.old
    return { ...column, name: old ?? (isTaken ? `(new ${column.name})` : column.name) }
  })
  return { ...table, name: name ?? (compared.has(table.name) ? `(new ${table.name})` : table.name), columns }
}

function toInventory(tables: readonly TableInventory[]): DataInventory {
  // A collection declares no references, so it may refer to any other.
  const parents = tables.map(each => each.name)
  return {
    databases: [{ name: 'state', tables: tables.map(each => ({ ...each, parents })) }],
    folders: new Map(),
    gaps: []
  }
}

async function countColumns(entries: Entries, types: CollectionTypes, sampleSize: number): Promise<TableInventory[]> {
  const counters = new Map([...types].map(([name, type]) => [name, new TableCounter(type, sampleSize)]))
  const untyped = new TableCounter(undefined, sampleSize)
  for await (const part of entries)
    for (const entry of part) {
      const [name = ''] = splitSublevelKey(stripKeySpacePrefix(entry[0])).names
      ;(counters.get(name) ?? untyped).add(entry)
    }
  return [...counters.values(), untyped].map(each => each.toInventory())
}

/** Lists the columns of a collection. The keys of a record are stored data, so they are no columns. */
function listColumns(type: CollectionType): string[] {
  const fields = listDeclaredFields(type)
  return fields.length > 0 ? fields : [wholeValueColumn]
}

function listDeclaredFields({ definition }: CollectionType): string[] {
  const options = listUnionOptions(inspectValidator(definition.value))
  return [...new Set(options.flatMap(each => (each.kind === 'object' ? Object.keys(each.fields) : [])))]
}

/** Profiles the columns of one collection, or of all other data. */
class TableCounter {
  readonly #type: CollectionType | undefined
  readonly #hasFields: boolean
  readonly #createProfiler: () => ColumnProfiler
  readonly #columns: Map<string, ColumnProfiler>
  /** One column for each part of the key. */
  readonly #keys: ColumnProfiler[] = []
  #rows = 0

  constructor(type: CollectionType | undefined, sampleSize: number) {
    this.#type = type
    this.#hasFields = type === undefined || listDeclaredFields(type).length > 0
    this.#createProfiler = () => new ColumnProfiler(sampleSize)
    this.#columns = new Map((type === undefined ? [] : listColumns(type)).map(name => [name, this.#createProfiler()]))
  }

  add([key, bytes]: StoredEntry): void {
    this.#rows++
    for (const [i, part] of this.#splitKey(stripKeySpacePrefix(key)).slice(0, untypedColumnsMax).entries())
      (this.#keys[i] ??= this.#createProfiler()).add(toCellText(part))
    const value = maybeDecode(bytes)
    const cells = this.#hasFields && isObjectWithFields(value) ? value : { [wholeValueColumn]: value }
    for (const [name, cell] of Object.entries(cells)) {
      if (this.#type === undefined && this.#columns.size < untypedColumnsMax)
        this.#columns.getOrInsertComputed(name, this.#createProfiler)
      if (isFilled(cell)) this.#columns.get(name)?.add(toCellText(cell))
    }
  }

  toInventory(): TableInventory {
    const columns = [
      ...this.#keys.map((each, i) => ({ name: `(key ${i + 1})`, isKey: true, ...each.finish() })),
      ...Array.from(this.#columns, ([name, each]) => ({ name, ...each.finish() }))
    ]
    return { name: this.#type?.name ?? untypedTable, rows: this.#rows, isPermanent: true, parents: [], columns }
  }

  /** Returns the parts of a key. Outside collections the last part comes first, because the number of parts varies. */
  #splitKey(key: string): unknown[] {
    if (this.#type !== undefined) return [this.#type.decodeKey(key.slice(this.#type.name.length + 2))].flat()
    return byteKeyToBuffer(key)
      .toString()
      .split(/[/:!]+/)
      .reverse()
  }
}

function toCellText(cell: unknown): string {
  if (typeof cell === 'string' || typeof cell === 'bigint' || cell === undefined) return String(cell)
  if (cell instanceof Date) return Number.isNaN(cell.getTime()) ? 'invalid' : cell.toISOString()
  if (cell instanceof Uint8Array) return Buffer.from(cell).toString('base64')
  return JSON.stringify(cell, (_, part: unknown) => (typeof part === 'bigint' ? String(part) : part))
}

function maybeDecode(bytes: Buffer): unknown {
  try {
    return decodeStoredValue(bytes)
  } catch {
    // A value of another encoding is one text. In a collection, the rehearsal's validation names such an entry.
    return bytes.toString()
  }
}
