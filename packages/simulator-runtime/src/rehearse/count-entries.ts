// Counts a class's data before and after a transform (docs/authoring/migration.md#dropped-entries). The count is a separate pass, so it
// does not slow down a real upgrade, and its memory use does not grow with the state.
//
// 1. `state-tables.ts` views both states as tables. A table that is gone counts as emptied, because a sublevel cannot be dropped.
// 2. The rules for a program's tables compare them.
// 3. If a table has lost entries, `missing-entries.ts` checks whether their content still exists.
//
// The name of a sublevel can be private data, such as a user's name. So a finding names only a collection, or data that the authors have
// declared in `drops`. All other losses have the subject `entries`, and only the hint names their sublevels (R23).

import {
  compareInventories,
  createLossFinding,
  isDeclaredLoss,
  type DataCount,
  type DataCountRequest,
  type DataLoss,
  type Finding,
  type TableInventory
} from '@instar/formats'
import type { StateDatabase } from '../state/database.js'
import type { OldAndNew } from '../definition/derive/link.js'
import { listFieldsWithDeclaredLoss } from '../definition/derive/losses.js'
import type { CompletedTransform } from '../open/apply-plan.js'
import { toKeySpacePrefix } from '../state/key-spaces.js'
import { estimateLostEntries, MissingEntries, readSameKey } from './missing-entries.js'
import {
  countTables,
  createTableNamer,
  listColumns,
  scanState,
  sharedTable,
  type CountedState,
  type StateTables,
  type StoredEntry
} from './state-tables.js'

interface EntryCountInit extends DataCountRequest {
  readonly db: StateDatabase
  /** Ends the count, which then reports a gap. */
  readonly signal: AbortSignal
}

/** The collection that has the entries of an old collection, and the fields to compare. */
interface Successor {
  readonly name: string
  readonly fields: ReadonlyArray<OldAndNew<string>>
  readonly isDerived: boolean
}

/** The subject of all losses outside collections. */
const untypedSubject = 'entries'

const limits = {
  /** A state with more sublevels and prefixes names them after its data, such as its users. The small ones are then counted together. */
  tables: 50,
  /** The most tables to keep in memory while the count looks for the large ones. */
  candidates: 10_000,
  /** Beside more other data, fewer keys without a prefix are not counted. They are mostly counters and markers, which good transforms drop. */
  plainKeys: 10,
  hintedTables: 5
}

/**
 * Counts the data that one transform has lost, and adds the result to `earlier`, the count for the upgrade's previous transforms. The
 * promise never rejects.
 */
export async function countDataLostByTransform(
  init: EntryCountInit,
  transformed: CompletedTransform,
  earlier: DataCount = { counted: {}, gaps: [], findings: [] }
): Promise<DataCount> {
  try {
    const { entries, findings } = await findLosses(init, transformed)
    return { ...earlier, counted: { entries, ...earlier.counted }, findings: [...earlier.findings, ...findings] }
  } catch {
    // A failed count does not block the upgrade. It is only reported as a gap in the rehearsal's coverage.
    const cause = init.signal.aborted ? 'the time was too short' : 'the copy could not be read'
    return { ...earlier, gaps: [`the entries were not counted, because ${cause}`] }
  }
}

async function findLosses(init: EntryCountInit, transformed: CompletedTransform) {
  const { collections, run, inPlace } = transformed
  // This name accepts every loss outside collections, so it needs no table.
  const declared = init.declared.filter(each => each !== untypedSubject)
  const successors = findSuccessors(transformed)
  // A collection that stays in place keeps all its entries. Only a declared loss can empty its fields.
  const staying = inPlace === undefined ? [] : [...inPlace.layout.kept, ...inPlace.layout.converted]
  const skipped = staying.filter(name => successors.get(name)?.fields.length === 0)
  const next = { ...init, declared, skipped, space: transformed.made.object, collections: collections.new }
  const old = { ...next, db: inPlace?.oldDb ?? init.db, space: transformed.old, collections: collections.old }
  const past = { ...next, space: transformed.made.past, collections: new Map() }
  const before = await countOldState(old, successors)
  const after = await countNewState(next, before, successors)
  const dropped = run && (await groupByTable(old, before, listDroppedEntries(old, run)))
  for (const name of staying) dropped?.delete(name)
  const losses = compareTables(before, after, { successors, dropped, declared })

  const suspects = losses.filter(({ kind, name }) => kind === 'entries' && !isDeclaredLoss(declared, name))
  const missing = suspects.length === 0 ? [] : (dropped ?? (await groupByTable(old, before, listGoneKeys(old, next))))
  const lost = await estimateLostEntries(
    { old, next, past, isInOnePiece: run === undefined },
    new Map([...missing].filter(([name]) => suspects.some(each => each.name === name)))
  )
  const confirmed = losses.filter(each => !suspects.includes(each) || 10 * (lost.get(each.name) ?? 0) >= each.before)
  const isPublic = ({ kind, name }: DataLoss): boolean =>
    kind !== 'entries' || collections.old.has(name) || collections.new.has(name) || declared.includes(name)
  const untyped = describeUntypedLosses(confirmed.filter(each => !isPublic(each)))
  const scanned = sumOf(inPlace?.layout.converted.map(name => before.tables.get(name)?.rows ?? 0) ?? [])
  const entries = before.entries - scanned + (inPlace?.checked.entries ?? 0)
  return { entries, findings: [...untyped, ...confirmed.filter(isPublic).map(createLossFinding)] }
}

/**
 * Finds the successor of each old collection. A derived conversion has already proved that `down` restores each field, unless its change
 * declares a loss. So only those fields need a count. After other transforms, the count compares the fields that both types have.
 */
function findSuccessors({ collections, derived }: CompletedTransform): Map<string, Successor> {
  return new Map(
    [...collections.old].map(([oldName, type]) => {
      const pair = derived?.derivation.collections?.find(each => each.old === oldName)
      const name = pair?.new ?? oldName
      const nextType = collections.new.get(name)
      const shared = listColumns(type).filter(each => nextType !== undefined && listColumns(nextType).includes(each))
      const lossy = pair === undefined ? 'all' : listFieldsWithDeclaredLoss(pair.value)
      const fields = lossy === 'all' ? shared.map(each => ({ old: each, new: each })) : lossy
      return [oldName, { name, fields, isDerived: pair !== undefined }]
    })
  )
}

/** The counts of the old state. `isPooled` is true if its small tables have joined the shared table. */
interface OldTables extends StateTables {
  readonly isPooled: boolean
}

async function countOldState(old: CountedState, successors: ReadonlyMap<string, Successor>): Promise<OldTables> {
  const known = new Map(old.declared.map((name): [string, string[]] => [name, []]))
  for (const [name, { fields }] of successors) known.set(name, [...new Set(fields.map(each => each.old))])
  const counted = await countTables(old, { known, othersMax: limits.candidates })
  const untyped = [...counted.tables.values()].filter(each => !known.has(each.name))
  if (untyped.length <= limits.tables) return { ...counted, isPooled: false }
  const rows = sumOf(untyped.map(each => each.rows))
  for (const each of untyped) if (10 * each.rows >= rows) known.set(each.name, [])
  return { ...(await countTables(old, { known, othersMax: 0 })), isPooled: true }
}

function countNewState(next: CountedState, before: OldTables, successors: ReadonlyMap<string, Successor>) {
  const known = new Map([...before.tables.keys()].map((name): [string, string[]] => [name, []]))
  for (const [name, type] of next.collections) known.set(name, listColumns(type))
  for (const { name, fields } of successors.values()) known.set(name, [...new Set(fields.map(each => each.new))])
  return countTables(next, { known, othersMax: before.isPooled ? 0 : limits.tables })
}

interface ComparisonInit extends DataCountRequest {
  readonly successors: ReadonlyMap<string, Successor>
  /** The entries that an entry-by-entry transform has dropped. Undefined for a transform in one piece. */
  readonly dropped: ReadonlyMap<string, MissingEntries> | undefined
}

function compareTables(before: OldTables, after: StateTables, init: ComparisonInit): DataLoss[] {
  const { successors, dropped, declared } = init
  const filled = [...before.tables.values()].filter(each => each.rows > 0)
  const guardedRows = sumOf(filled.filter(each => !isDeclaredLoss(declared, each.name)).map(each => each.rows))
  const old = filled.filter(
    ({ name, rows }) => name !== sharedTable || rows >= limits.plainKeys || 2 * rows > guardedRows
  )
  const kept = old.map(table => {
    const successor = successors.get(table.name)
    const next = after.tables.get(successor?.name ?? table.name)
    const rows = next?.rows ?? 0
    // If the dropped entries are known, added entries must not hide them.
    const remaining = dropped === undefined ? rows : table.rows - (dropped.get(table.name)?.count ?? 0)
    // An entry that is neither dropped nor in its table has moved, and may have taken any value with it.
    const moved = Math.max(0, remaining - rows)
    const columns = (successor?.fields ?? []).flatMap(field => {
      const column = next?.columns.find(each => each.name === field.new)
      // A declared loss of precision can make all values equal. So `loses` excuses that, but it does not excuse emptied cells.
      const varies = column?.varies === true || moved > 0 || successor?.isDerived === true
      return column === undefined ? [] : [{ name: field.old, filled: column.filled + moved, varies }]
    })
    return { ...table, rows: remaining, columns }
  })
  const taken = new Set(filled.flatMap(({ name }) => [name, successors.get(name)?.name ?? name]))
  // The rows of a new table must not explain a loss if the dropped entries are known.
  const added = [...after.tables.values()]
    .filter(each => each.rows > 0 && !taken.has(each.name))
    .map(each => (dropped === undefined ? each : { ...each, rows: 0 }))
  const toInventory = (tables: readonly TableInventory[]) => ({
    databases: [{ name: 'state', tables }],
    folders: new Map(),
    gaps: []
  })
  return compareInventories(toInventory(old), toInventory([...kept, ...added]), { declared }).findings.map(toLoss)
}

function toLoss({ check, subject: name, amounts = { before: 0, after: 0 } }: Finding): DataLoss {
  return { kind: check === 'rows' ? 'entries' : (check as DataLoss['kind']), name, ...amounts }
}

async function* listDroppedEntries(old: CountedState, run: NonNullable<CompletedTransform['run']>) {
  for await (const key of run.listDropped(old.db, toKeySpacePrefix(old.space), old.signal))
    yield [key, readSameKey(old, key) ?? Buffer.alloc(0)] as const
}

async function* listGoneKeys(old: CountedState, next: CountedState): AsyncGenerator<StoredEntry> {
  for await (const part of scanState(old)) yield* part.filter(([key]) => readSameKey(next, key) === undefined)
}

async function groupByTable(old: CountedState, { tables }: StateTables, entries: AsyncIterable<StoredEntry>) {
  const findName = createTableNamer(old)
  const groups = new Map<string, MissingEntries>()
  for await (const entry of entries) {
    const name = findName(entry)
    if (name === undefined) continue
    const table = tables.has(name) ? name : sharedTable
    const group = groups.get(table) ?? new MissingEntries()
    group.add(entry[0])
    groups.set(table, group)
  }
  return groups
}

/** Joins the losses outside collections into one finding. */
function describeUntypedLosses(losses: readonly DataLoss[]): Finding[] {
  if (losses.length === 0) return []
  const sum = (field: 'before' | 'after'): number => sumOf(losses.map(each => each[field]))
  const named = losses.filter(each => each.name !== sharedTable).slice(0, limits.hintedTables)
  const list = named.map(({ name, before, after }) => `${JSON.stringify(name)} (${before} before, ${after} after)`)
  const hint =
    named.length === 0
      ? undefined
      : `Entries are missing in ${list.join(', ')}. If they may go, name them in \`drops\`.`
  return [
    createLossFinding({ kind: 'entries', name: untypedSubject, before: sum('before'), after: sum('after'), hint })
  ]
}

function sumOf(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0)
}
