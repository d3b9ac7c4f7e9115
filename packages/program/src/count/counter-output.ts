// The counter process opens files that the service has written, so the peer does not trust its output. All messages for the user are
// defined in this file, and never taken from that output (R23).

import {
  hashRange,
  isPrefix,
  profileLimits,
  type DatabaseInventory,
  type DataInventory,
  type FileDigest,
  type FileFingerprint,
  type InventoryGap
} from '@instar/formats'
import * as z from 'zod'

const name = z.string().transform(toPrintableName)
const amount = z.int().min(0).max(1e12)
const hash = z.int().min(0).max(hashRange)
const prefixes = z.array(z.tuple([z.string().refine(isPrefix), amount]).readonly()).max(profileLimits.prefixes)
const profile = z.object({
  cells: amount.min(1),
  distinct: amount,
  commonest: amount,
  plain: amount,
  prefixes: prefixes.readonly(),
  checksum: hash,
  sample: z
    .array(z.tuple([hash, amount]).readonly())
    .max(1024)
    .readonly(),
  sampledBelow: hash
})
const column = z.object({
  name,
  filled: amount,
  varies: z.boolean(),
  isKey: z.boolean().optional(),
  profile: profile.optional()
})
const table = z.object({
  name,
  rows: amount,
  declared: z
    .array(z.object({ name, rows: amount }))
    .readonly()
    .optional(),
  parents: z.array(name).readonly(),
  columns: z.array(column).readonly()
})
const digests = z.array(z.tuple([hash, hash, hash]).readonly())
const fingerprints = z.array(z.object({ name, modifiedMs: z.number(), digest: z.hash('sha256').optional() }))

/** The reasons why the counter leaves out a folder or a database. */
const omissions = {
  unreadable: { kind: 'unreadable', cause: 'the folder cannot be read' },
  damaged: { kind: 'unreadable', cause: 'SQLite cannot read the file' },
  unfinished: { kind: 'inapplicable', cause: 'the folder has too many subfolders' },
  unsupported: { kind: 'inapplicable', cause: 'the peer cannot read this kind of database' },
  interrupted: { kind: 'inapplicable', cause: 'the file is too large to roll back its interrupted transaction' },
  failed: {
    kind: 'undecided',
    cause: 'the machine has failed to read it',
    remedy: 'Check the disk and the free memory of this machine.'
  }
} as const satisfies Record<string, Omit<InventoryGap, 'name'>>

const lineSchema = z.discriminatedUnion('kind', [
  z.object({ kind: z.literal('progress') }),
  z.object({ kind: z.literal('files'), name, files: amount, digests: digests.optional() }),
  z.object({ kind: z.literal('fingerprints'), name, files: fingerprints }),
  z.object({ kind: z.literal(Object.keys(omissions) as Array<keyof typeof omissions>), name }),
  z.object({ kind: z.literal('searched'), databases: z.array(name) }),
  z.object({ kind: z.literal('database'), name, stamp: name, tables: z.array(table) })
])

/** One result of the counter process. The `searched` line comes after the last folder, and lists the databases that were found. */
export type CounterOutputLine = z.infer<typeof lineSchema>

const invalidResult = { kind: 'undecided', cause: 'the counting process has printed no valid result' } as const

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
  failure: Omit<InventoryGap, 'name'> = invalidResult
): DataInventory {
  const [folders, gaps, databases] = [
    new Map<string, number>(),
    new Array<InventoryGap>(),
    new Array<DatabaseInventory>()
  ]
  const digests = new Map<string, readonly FileDigest[]>()
  const fingerprints = new Map<string, readonly FileFingerprint[]>()
  let found: readonly string[] | undefined
  for (const line of lines)
    if (line.kind === 'files') {
      folders.set(line.name, (folders.get(line.name) ?? 0) + line.files)
      if (line.digests !== undefined) digests.set(line.name, line.digests)
    } else if (line.kind === 'fingerprints') fingerprints.set(line.name, line.files)
    else if (line.kind === 'searched') found = line.databases
    else if (line.kind === 'database') databases.push({ name: line.name, stamp: line.stamp, tables: line.tables })
    else if (line.kind !== 'progress') gaps.push({ name: line.name, ...omissions[line.kind] })
  const reported = new Set([...databases, ...gaps].map(each => each.name))
  for (const name of found ?? parts) if (!reported.has(name)) gaps.push({ name, ...failure })
  // Mark only the columns of such a table as a gap, so that its rows are still compared.
  for (const { name, tables } of databases)
    for (const each of tables.filter(({ columns }) => columns.length === 0))
      gaps.push({
        name: `${name}/${each.name}.*`,
        kind: 'inapplicable',
        cause: "its key needs the program's own collation"
      })
  return { databases, folders, digests, fingerprints, gaps }
}
