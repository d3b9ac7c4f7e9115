// Follows values from one column to another, by their hashes. Each column that has shrunk has lost some values, and each column that has
// grown has gained some. Equal checksums prove a move of any size. The samples also show a move that is mixed with other changes.

import { hashRange } from './column-profile.js'
import type { ColumnInventory } from './inventory.js'
import type { TablePair } from './table-pairs.js'

/** Some values of one column: all of them, or those that it has lost or gained. */
export interface Values {
  readonly table: TablePair
  /** The column at the moment at which it held the values. */
  readonly column: ColumnInventory
  readonly cells: number
  /** NaN if a profile is missing. */
  readonly checksum: number
  readonly sample: ReadonlyMap<number, number>
  readonly sampledBelow: number
  /** The number of cells that no move has explained yet. */
  open: number
}

/** Returns the values that `column` has, and `other` lacks. Without `other`, these are all its values. */
export function subtractValues(table: TablePair, column: ColumnInventory, other?: ColumnInventory): Values {
  const none = { checksum: 0, sample: [], sampledBelow: hashRange }
  const unknown = { checksum: NaN, sample: [], sampledBelow: 0 }
  const [all, less] = [column.profile ?? unknown, other?.filled ? (other.profile ?? unknown) : none]
  const [sampledBelow, subtracted] = [Math.min(all.sampledBelow, less.sampledBelow), new Map(less.sample)]
  const sample = new Map<number, number>()
  for (const [hash, cells] of all.sample) {
    const left = cells - (subtracted.get(hash) ?? 0)
    if (hash < sampledBelow && left > 0) sample.set(hash, left)
  }
  const [cells, checksum] = [
    column.filled - (other?.filled ?? 0),
    (all.checksum - less.checksum + hashRange) % hashRange
  ]
  return { table, column, cells, checksum, sample, sampledBelow, open: cells }
}

/** Whether the values of a column tell rows apart, as names and dates do. Counters and flags are equal in unrelated tables. */
export function isDistinctive({ profile }: ColumnInventory): boolean {
  if (profile === undefined || 2 * profile.plain > profile.cells) return false
  return profile.distinct >= 10 || 2 * profile.distinct > profile.cells
}

/** Whether both have the same values, each equally often. */
export function areEqual(one: Values, other: Values): boolean {
  return one.cells === other.cells && one.checksum === other.checksum
}

/** Whether `whole` has each value of `part` at least as often, as far as the samples show. Without a common sample, only equal values count. */
export function contains(whole: Values, part: Values): boolean {
  if (areEqual(whole, part)) return true
  if (whole.cells < part.cells) return false
  let isSeen = false
  for (const [hash, cells] of part.sample) {
    if (hash >= whole.sampledBelow) continue
    if ((whole.sample.get(hash) ?? 0) < cells) return false
    isSeen = true
  }
  return isSeen
}

/** Returns the share of the sampled cells of `part` whose value occurs in one of `holders`. */
export function measureSharedValues(part: Values, holders: readonly Values[]): number {
  const sampledBelow = holders.reduce((least, each) => Math.min(least, each.sampledBelow), hashRange)
  let [all, shared] = [0, 0]
  for (const [hash, cells] of part.sample) {
    if (hash >= sampledBelow) continue
    all += cells
    if (holders.some(each => each.sample.has(hash))) shared += cells
  }
  return all === 0 ? 0 : shared / all
}

/** Finds columns by their values. */
export class ValueIndex {
  readonly #byChecksum: ReadonlyMap<string, Values[]>
  readonly #byHash = new Map<number, Values[]>()

  constructor(all: readonly Values[]) {
    this.#byChecksum = Map.groupBy(all, toChecksumKey)
    for (const values of all)
      for (const hash of values.sample.keys()) {
        const list = this.#byHash.get(hash) ?? []
        list.push(values)
        this.#byHash.set(hash, list)
      }
  }

  /** Lists the columns with exactly these values. */
  listEqual(values: Pick<Values, 'cells' | 'checksum'>): readonly Values[] {
    return Number.isNaN(values.checksum) ? [] : (this.#byChecksum.get(toChecksumKey(values)) ?? [])
  }

  /** Lists the columns that have all these values. */
  listContaining(values: Values): Values[] {
    // A column that has sampled any of the values has sampled the one with the least hash.
    const candidates = this.#byHash.get(Math.min(...values.sample.keys())) ?? []
    return [...new Set([...this.listEqual(values), ...candidates.filter(each => contains(each, values))])]
  }

  /** Lists the columns that have any of these values. */
  listOverlapping({ sample }: Values): Values[] {
    return [...new Set([...sample.keys()].flatMap(hash => this.#byHash.get(hash) ?? []))]
  }
}

/** Returns a function that lists the gains which hold the values of a loss. */
export function createHolderSearch(losses: readonly Values[], gains: readonly Values[]) {
  const index = new ValueIndex(gains)
  const toName = ({ column }: Values): string => column.name.toLowerCase()
  const sumByName = (all: readonly Values[]) =>
    new Map([...Map.groupBy(all, toName)].map(([name, parts]) => [name, { parts, ...sumValues(parts) }]))
  const [lost, gained] = [sumByName(losses), sumByName(gains)]
  return (loss: Values): readonly Values[] => {
    const equal = index.listEqual(loss)
    if (equal.length > 0) return equal
    // The parts of a split or a merge add up to the whole, even if they are too small to appear in its sample.
    const [split, merged] = [gained.get(toName(loss)), lost.get(toName(loss))]
    if (split?.cells === loss.cells && split.checksum === loss.checksum) return split.parts
    const whole = merged === undefined ? [] : index.listEqual(merged)
    if (whole.length > 0) return whole
    if (!isDistinctive(loss.column)) return index.listContaining(loss).filter(each => !isNumbering(each.column))
    const overlapping = index.listOverlapping(loss)
    return 2 * measureSharedValues(loss, overlapping) >= 1 ? overlapping : []
  }
}

/** Whether a column numbers its rows. It then contains any small numbers by chance. */
export function isNumbering({ profile }: ColumnInventory): boolean {
  return profile !== undefined && profile.plain === profile.cells && profile.distinct === profile.cells
}

function sumValues(parts: readonly Values[]): Pick<Values, 'cells' | 'checksum'> {
  return {
    cells: parts.reduce((total, each) => total + each.cells, 0),
    checksum: parts.reduce((total, each) => (total + each.checksum) % hashRange, 0)
  }
}

function toChecksumKey({ cells, checksum }: Pick<Values, 'cells' | 'checksum'>): string {
  return `${cells} ${checksum}`
}
