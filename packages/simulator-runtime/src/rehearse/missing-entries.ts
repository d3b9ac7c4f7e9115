// Finds the entries that a transform has lost. An entry is *missing* if an entry-by-entry transform has dropped it, or if a transform in
// one piece has not written its key. A missing entry is lost, unless it has expired, `content-search.ts` finds its content, or it
// only holds the number of entries of a table.
//
// A transform in one piece can also convert an entry beyond recognition while it moves it. So it has lost at most as many entries as a
// table has shrunk by, and none if another table has grown by that number instead.

import { isDeclaredLoss } from '@instar/formats'
import { stripKeySpacePrefix } from '../state/key-spaces.js'
import type { ByteKey } from '../state/write-layer.js'
import { BitSet } from './bit-sets.js'
import { ContentSearch } from './content-search.js'
import { hasExpired, isBlankEntry, parseValue } from './entry-content.js'
import {
  readSameKey,
  scanState,
  sharedTableName,
  StateTables,
  toDeclarableName,
  type CountedState,
  type StateTable,
  type StoredEntry,
  type TableNames
} from './state-tables.js'

/** The states around one transform. */
interface TransformedStates extends TableNames {
  readonly old: CountedState
  readonly next: CountedState
  /** The state that the transform has built for the past simulation object. */
  readonly past: CountedState
  /** The keys that an entry-by-entry transform has dropped, in ascending order. Undefined for a transform in one piece. */
  readonly dropped: AsyncIterable<ByteKey> | undefined
  readonly nowMs: number
}

/** The entries that one table has lost. */
export interface TableLoss {
  readonly table: StateTable
  lost: number
  /** The number of further entries that are gone, but had expired. */
  expired: number
  /** The first lost keys of a shared table. */
  readonly keys: string[]
}

interface Shortfall extends TableLoss {
  /** Whether the key of each lost entry occurs in a key that the transform has added. */
  areKeysReused: boolean
}

/** The missing entries, by their position in a scan of the old state. */
interface MissingEntries {
  readonly positions: BitSet
  /** The size of those that need a search. */
  bytes: number
  /** The number of all old entries. */
  scanned: number
}

const namedKeysMax = 5

/** Returns the losses of all tables, and the number of old entries that the count has read. */
export async function findLostEntries(states: TransformedStates): Promise<{ losses: TableLoss[]; entries: number }> {
  const tables = new StateTables(states)
  const shortfalls = new Map<StateTable, Shortfall>()
  const shortfallOf = (table: StateTable): Shortfall =>
    shortfalls.getOrInsertComputed(table, () => ({ table, lost: 0, expired: 0, keys: [], areKeysReused: true }))
  const missing = await markMissingEntries(states, tables, shortfallOf)
  if (missing.bytes > 0) {
    const search = await searchOtherEntries(states, missing)
    const sizes = new Set<unknown>([
      0,
      ...tables.list().flatMap(each => (each.name === sharedTableName ? [] : each.before))
    ])
    const isSize = (entry: StoredEntry): boolean =>
      tables.find(entry).name === sharedTableName && sizes.has(parseValue(entry[1]))
    await forEachOldEntry(states.old, missing, (entry, isMissing) => {
      if (!isMissing || search.isFound(entry) || isSize(entry)) return
      const shortfall = shortfallOf(tables.find(entry))
      shortfall.lost++
      shortfall.areKeysReused &&= search.isKeyReused(entry[0])
      if (shortfall.table.name === sharedTableName && shortfall.keys.length < namedKeysMax)
        shortfall.keys.push(toDeclarableName(stripKeySpacePrefix(entry[0])))
    })
  }
  if (states.dropped === undefined && shortfalls.size > 0) {
    for await (const part of scanState(states.next))
      for (const entry of part) if (!isBlankEntry(entry)) tables.find(entry).after++
    excuseConvertedEntries(tables.list(), shortfalls)
  }
  return { losses: [...shortfalls.values()].filter(each => each.lost + each.expired > 0), entries: missing.scanned }
}

/** Counts the old entries, and marks the missing ones that need a search. A declared or an expired entry needs none. */
async function markMissingEntries(
  { old, next, dropped, declared, nowMs }: TransformedStates,
  tables: StateTables,
  shortfallOf: (table: StateTable) => Shortfall
): Promise<MissingEntries> {
  const missing = { positions: new BitSet(), bytes: 0, scanned: 0 }
  const keys = dropped?.[Symbol.asyncIterator]()
  try {
    let pending = await keys?.next()
    for await (const part of scanState(old))
      for (const entry of part) {
        const [[key, value], position] = [entry, missing.scanned++]
        if (isBlankEntry(entry)) continue
        const table = tables.find(entry)
        table.before++
        while (pending?.done === false && pending.value < key) pending = await keys?.next()
        if (pending !== undefined && pending.value !== key) continue
        // The `initialize` of the new class may write an entry that the transform skips.
        const successor = readSameKey(next, key)
        if (successor !== undefined && (dropped === undefined || successor.equals(value))) continue
        if (table.kind === 'declared' || (table.kind === 'collection' && isDeclaredLoss(declared, table.name)))
          shortfallOf(table).lost++
        else if (hasExpired(parseValue(value), nowMs)) shortfallOf(table).expired++
        else {
          missing.positions.add(position)
          missing.bytes += key.length + value.length
        }
      }
  } finally {
    await keys?.return?.()
  }
  return missing
}

/** Passes the missing entries to a new search, and then all entries that may have their content. */
async function searchOtherEntries(states: TransformedStates, missing: MissingEntries): Promise<ContentSearch> {
  const { old, next, past, dropped } = states
  const search = new ContentSearch(old, missing.bytes)
  await forEachOldEntry(old, missing, (entry, isMissing) => isMissing && search.addMissing(entry))
  // An index refers to records in their old form. It may also go with records that have expired, or whose loss is declared.
  await forEachOldEntry(old, missing, (entry, isMissing) => isMissing || search.addRecord(old, entry))
  if (old.skipped.length > 0)
    for await (const part of scanState({ ...old, skipped: [] }))
      for (const entry of part)
        if (old.skipped.some(name => stripKeySpacePrefix(entry[0]).startsWith(`!${name}!`)))
          search.addRecord(old, entry)
  for (const state of dropped === undefined ? [next, past] : [])
    for await (const part of scanState(state))
      for (const entry of part) {
        const former = state === past ? undefined : readSameKey(old, entry[0])
        if (former?.equals(entry[1]) === true) continue
        search.addRecord(state, entry)
        search.addWritten(state, entry, former)
      }
  return search
}

async function forEachOldEntry(
  old: CountedState,
  { positions }: MissingEntries,
  visit: (entry: StoredEntry, isMissing: boolean) => unknown
): Promise<void> {
  let position = 0
  for await (const part of scanState(old)) for (const entry of part) visit(entry, positions.has(position++))
}

/** Reduces the losses of a transform in one piece, by the rule at the top of this file. Each grown table explains one shrunk table. */
function excuseConvertedEntries(tables: readonly StateTable[], shortfalls: ReadonlyMap<StateTable, Shortfall>): void {
  const countGone = (table: StateTable): number => table.before - table.after - (shortfalls.get(table)?.expired ?? 0)
  for (const each of shortfalls.values()) each.lost = Math.max(0, Math.min(each.lost, countGone(each.table)))
  const grown = Map.groupBy(
    tables.filter(each => each.after > each.before),
    each => each.after - each.before
  )
  // A table can grow by the same number by chance. So a part of a table must also have taken its keys along.
  const mayHaveMoved = (table: StateTable): boolean => {
    const { lost = 0, areKeysReused = true } = shortfalls.get(table) ?? {}
    return countGone(table) > 0 && (lost === 0 || table.after === 0 || areKeysReused)
  }
  // A table whose content was found has the first claim, and a table that may be lost has the last.
  const rank = (table: StateTable): number =>
    (shortfalls.get(table)?.lost ?? 0) === 0 ? 0 : table.kind === 'declared' || table.kind === 'temporary' ? 2 : 1
  const shrunk = tables.filter(mayHaveMoved).sort((a, b) => rank(a) - rank(b))
  const unmatched = new Set(shrunk.filter(table => grown.get(countGone(table))?.pop() === undefined))
  // Several tables may have been merged, or one split. The content that was found need not have filled a table, as that of an index.
  const growth = sumOf([...grown].map(([entries, each]) => entries * each.length))
  const isRegrouped = (ranks: readonly number[]): boolean =>
    growth === sumOf([...unmatched].filter(each => ranks.includes(rank(each))).map(countGone))
  const movedRanks = [[0], [1], [0, 1]].find(isRegrouped) ?? []
  for (const table of shrunk.filter(each => !unmatched.has(each) || movedRanks.includes(rank(each)))) {
    const shortfall = shortfalls.get(table)
    if (shortfall !== undefined) shortfall.lost = 0
  }
}

function sumOf(numbers: readonly number[]): number {
  return numbers.reduce((total, each) => total + each, 0)
}
