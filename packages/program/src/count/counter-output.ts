// The counter process opens files that the service has written, so the peer does not trust its output. All messages for the user are
// defined in this file, and never taken from that output (R23).

import {
  isPrefix,
  nameSuggestsTemporaryData,
  profileLimits,
  type ColumnInventory,
  type DataInventory,
  type FileFingerprint,
  type InventoryGap,
  type TableInventory
} from '@instar/formats'
import * as z from 'zod'

const name = z.string().transform(toPrintableName)
const amount = z.int().min(0).max(1e12)
const declared = z.array(z.object({ name, rows: amount })).readonly()
const tables = z.array(
  z.object({ name, rows: amount, declared: declared.optional(), parents: z.array(name).readonly() })
)
const prefixes = z.array(z.tuple([z.string().refine(isPrefix), amount]).readonly()).max(profileLimits.prefixes)
const profile = z.object({ cells: amount, commonest: amount, checksum: z.int(), prefixes: prefixes.readonly() })
const columns = z.array(z.object({ name, filled: amount, varies: z.boolean(), profile: profile.optional() }))
const fingerprints = z.array(z.object({ name, modifiedMs: z.number(), digest: z.hash('sha256').optional() }))

const lineSchema = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('files'), name, files: amount }),
  z.object({ kind: z.literal('fingerprints'), name, files: fingerprints }),
  z.object({ kind: z.literal(['unreadable', 'unfinished', 'unsupported', 'transient']), name }),
  z.object({ kind: z.literal('stamp'), name, stamp: name }),
  z.object({ kind: z.literal('searched'), databases: z.array(name) }),
  z.object({ kind: z.literal('rows'), name, tables }),
  z.object({ kind: z.literal('cells'), name, table: name, columns })
])

/**
 * One result of the counter process. The `searched` line comes after the last folder, and lists the databases that were found. A second
 * `cells` line of a table replaces the first, and adds the profiles.
 */
export type CounterOutputLine = z.infer<typeof lineSchema>

const gapCauses = {
  unreadable: 'the folder cannot be read',
  unfinished: 'the folder has too many entries',
  unsupported: 'the peer cannot read this kind of database',
  transient: 'its name marks it as temporary data'
}

/** Sanitises a name that comes from the service, so that it is safe to print in the operator's terminal. */
export function toPrintableName(text: string): string {
  return text.slice(0, 1000).replace(/[\p{Cc}\p{Cf}]/gu, '?')
}

/** Parses one line of the counter's output. Returns undefined for an invalid line, such as the truncated last line of a killed counter. */
export function parseCounterOutputLine(text: string): CounterOutputLine | undefined {
  try {
    return lineSchema.parse(JSON.parse(text))
  } catch {
    return undefined
  }
}

/**
 * Combines the results of a counter process into an inventory. Each missing result is recorded as a gap.
 * @param parts the names of all folders and files that the counter was asked to count
 * @param failure why the counter has exited early
 */
export function toDataInventory(
  lines: readonly CounterOutputLine[],
  parts: readonly string[],
  failure?: string
): DataInventory {
  const [folders, gaps] = [new Map<string, number>(), new Array<InventoryGap>()]
  const rows = new Map<string, ReadonlyArray<Omit<TableInventory, 'columns'>>>()
  const cells = new Map<string, readonly ColumnInventory[]>()
  const fingerprints = new Map<string, readonly FileFingerprint[]>()
  const stamps = new Map<string, string>()
  let found: readonly string[] | undefined
  for (const line of lines)
    if (line.kind === 'files') folders.set(line.name, (folders.get(line.name) ?? 0) + line.files)
    else if (line.kind === 'fingerprints') fingerprints.set(line.name, line.files)
    else if (line.kind === 'stamp') stamps.set(line.name, line.stamp)
    else if (line.kind === 'searched') found = line.databases
    else if (line.kind === 'rows') rows.set(line.name, line.tables)
    else if (line.kind === 'cells') cells.set(`${line.name}/${line.table}`, line.columns)
    else gaps.push({ name: line.name, cause: gapCauses[line.kind] })
  for (const name of found ?? parts)
    if (!rows.has(name)) gaps.push({ name, cause: failure ?? 'SQLite cannot read the file' })
  const withColumns = (database: string, table: Omit<TableInventory, 'columns'>): TableInventory => {
    const name = `${database}/${table.name}`
    // If the cells were not counted, mark only the table's columns as a gap, so that the table's rows are still compared.
    if (!cells.has(name) && !nameSuggestsTemporaryData(table.name))
      gaps.push({ name: `${name}.*`, cause: failure ?? 'SQLite cannot read these columns' })
    return { ...table, columns: cells.get(name) ?? [] }
  }
  const databases = [...rows].map(([name, all]) => ({
    name,
    stamp: stamps.get(name),
    tables: all.map(each => withColumns(name, each))
  }))
  return { databases, folders, fingerprints, gaps }
}
