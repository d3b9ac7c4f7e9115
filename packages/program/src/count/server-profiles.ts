// Builds the statements that profile the columns of a server's tables, and parses their output. That output is untrusted. It contains no
// stored value, except for the prefixes.
//
// The first round reads the head of each column. The second scans each table once, for the checksums and samples of all its columns.

import {
  hashRange,
  isPrefix,
  plainPattern,
  prefixPattern,
  profileLimits,
  type ColumnHead,
  type ColumnProfile
} from '@instar/formats'
import { buildKeptRows, isCount, parseLines, splitColumns, type CatalogTable, type Column } from './server-tables.js'
import type { SqlDialect } from './sql-dialects.js'

const sampleSizeMax = 1000

/** A column with filled cells. */
export interface FilledColumn extends Column {
  readonly table: CatalogTable
  readonly filled: number
}

/** The columns that one statement samples, each with its position in the list of all columns. */
interface Scan {
  readonly table: CatalogTable
  readonly columns: ReadonlyArray<
    FilledColumn & { readonly id: number; readonly head: ColumnHead; readonly below: number }
  >
  /** The most hashes to print. A column reaches it only if its head understates its number of different values. */
  readonly hashesMax: number
}

/**
 * Returns the statements that read the head of a column. The first prints four numbers. If prefixes are wanted, the second prints each
 * prefix of a text column with its number of cells, as two strings.
 */
export function buildHeadStatements(
  dialect: SqlDialect,
  { table, name, kind }: FilledColumn,
  hasPrefixes: boolean
): string {
  const [cell, isText] = [dialect.quote(name), kind === 'text']
  const readHead = (values: string): string =>
    `(select ${values} from ${buildKeptRows(dialect, table)} and ${dialect.isFilled(cell, isText)} limit ${profileLimits.cells}) as head`
  const isPlain = kind === 'other' ? 'false' : `${dialect.toShortText(cell)} ${dialect.matches} '${plainPattern}'`
  const cells = readHead(`${dialect.hash(cell, isText)} as h, case when ${isPlain} then 1 else 0 end as p`)
  const numbers = ['sum(n)', 'count(*)', 'max(n)', 'sum(p)'].map(each => `coalesce(${each}, 0)`)
  const summary = `select ${dialect.toJsonArray(numbers.join(', '))} from (select count(*) as n, sum(p) as p from ${cells} group by h) as grouped;`
  if (!isText || !hasPrefixes) return summary
  const words = readHead(`${dialect.match(dialect.toShortText(cell), prefixPattern)} as p`)
  return `${summary} select ${dialect.toJsonArray(`p, concat(count(*), '')`)} from ${words}
    where p <> '' group by p having count(*) > 1 order by count(*) desc, p limit ${profileLimits.prefixes};`
}

/** Parses the output of `buildHeadStatements` for several columns, in their order. Returns undefined if it is malformed. */
export function parseColumnHeads(output: string): ColumnHead[] | undefined {
  const lines = parseLines(output, each => isCount(each) || typeof each === 'string')
  const heads: Array<ColumnHead & { prefixes: Array<[string, number]> }> = []
  for (const [first, second, commonest, plain] of lines ?? [])
    if (isCount(first) && isCount(second) && isCount(commonest) && isCount(plain))
      heads.push({ cells: first, distinct: second, commonest, plain, prefixes: [] })
    else if (typeof first === 'string' && isPrefix(first) && isCount(Number(second)))
      heads.at(-1)?.prefixes.push([first, Number(second)])
    else return undefined
  return lines && heads
}

/** Plans the scans that sample about `sampleSize` hashes of each column. `heads` has the order of `columns`. */
export function planScans(columns: readonly FilledColumn[], heads: readonly ColumnHead[], sampleSize: number): Scan[] {
  const planned = columns.flatMap((column, id) => {
    const head = heads[id]
    // The program runs during the count, and may have emptied the column.
    if (head === undefined || head.cells === 0) return []
    const values = column.filled <= head.cells || 10 * head.distinct <= head.cells ? head.distinct : column.filled
    return { ...column, id, head, below: Math.ceil(hashRange * Math.min(1, sampleSize / Math.max(1, values))) }
  })
  return [...Map.groupBy(planned, each => each.table)].flatMap(([table, all]) =>
    splitColumns(all).map(group => ({ table, columns: group, hashesMax: 3 * sampleSize * group.length }))
  )
}

/**
 * Returns the statement of a scan. Each line has the id of a column, a sampled hash plus one, its number of cells, and the sum of their
 * hashes. The line with zero in place of a hash stands for all cells that are not sampled.
 */
export function buildScanStatement(dialect: SqlDialect, { table, columns, hashesMax }: Scan): string {
  const ids = columns.map(({ id, below }) => `select ${id} as instar_id, ${below} as instar_below`).join(' union all ')
  const hashes = columns.map(({ id, name, kind }) => {
    const [cell, isText] = [dialect.quote(name), kind === 'text']
    return `when ${id} then case when ${dialect.isFilled(cell, isText)} then ${dialect.hash(cell, isText)} end`
  })
  const cells = `select instar_id as id, instar_below as below, case instar_id ${hashes.join(' ')} end as h
    from (${ids}) as instar_ids cross join ${buildKeptRows(dialect, table)} ${dialect.fence}`
  const groups = `select id, case when h < below then h + 1 else 0 end as k, count(*) as n, mod(sum(h), ${hashRange}) as total
    from (${cells}) as cells where h is not null group by 1, 2 order by 2 limit ${hashesMax + columns.length}`
  return `select ${dialect.toJsonArray('id, k, n, total')} from (${groups}) as grouped;`
}

/** Parses the output of these scans, and returns the profiles by the ids of their columns. Returns undefined if the output is malformed. */
export function parseScans(output: string, scans: readonly Scan[]): Map<number, ColumnProfile> | undefined {
  const lines = parseLines(output, isCount)
  if (lines?.every(each => each.length === 4) !== true) return undefined
  const byColumn = Map.groupBy(lines as Array<[id: number, hash: number, cells: number, total: number]>, ([id]) => id)
  const profiles = new Map<number, ColumnProfile>()
  for (const { columns, hashesMax } of scans) {
    const all = columns.flatMap(({ id }) => byColumn.get(id) ?? [])
    const cutAt =
      all.length < hashesMax + columns.length ? hashRange : all.reduce((most, [, k]) => Math.max(most, k - 1), 0)
    for (const { id, head, below } of columns) {
      const own = byColumn.get(id) ?? []
      const hashes = own.map(([, k]) => k).sort((a, b) => a - b)
      const sampledBelow = Math.min(below, cutAt, hashes[sampleSizeMax] ?? hashRange)
      const sample = own.flatMap(([, k, cells]) => (k > 0 && k <= sampledBelow ? [[k - 1, cells] as const] : []))
      // If the limit has cut off some hashes, their sum is unknown.
      const checksum = below > cutAt ? NaN : own.reduce((sum, [, , , total]) => (sum + total) % hashRange, 0)
      profiles.set(id, { ...head, checksum, sample, sampledBelow })
    }
  }
  return profiles
}
