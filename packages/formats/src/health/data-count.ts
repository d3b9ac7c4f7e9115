// A rehearsal counts the data in its copy of the state, before and after the migration (docs/concepts/health.md#the-count). This file
// defines the request and the result.

import * as z from 'zod'
import { toOneLine } from '../codec/printable.js'
import { formatSize } from '../format.js'
import { declaredRowsPattern } from './declared-rows.js'
import { acceptFindings, isBlockingFinding, type Finding } from './findings.js'

/** Data that existed in the copy of the state before the migration, and is missing afterwards. */
export interface DataLoss {
  readonly kind: 'database' | 'entries' | 'rows' | 'files' | 'cells' | 'variety'
  /** The name under which the authors can declare the loss, such as `comments`, `users.email` or `data/uploads`. */
  readonly name: string
  /** The number of entries, rows, files or filled cells before the migration. If a whole database is lost, its size in bytes. */
  readonly before: number
  readonly after: number
  readonly hint?: string | undefined
  /** Set for a cache, sessions or temporary data, whose loss is only reported. */
  readonly isTemporary?: boolean | undefined
  /** The names of the data that holds a copy or a conversion. Such a loss is only reported. */
  readonly replacedBy?: readonly string[] | undefined
}

/** The result of counting the data before and after a migration. */
export interface DataCount {
  /** How many tables, rows, files and entries existed before the migration, and were compared with the result. */
  readonly counted: Readonly<Partial<Record<'tables' | 'rows' | 'files' | 'entries', number | undefined>>>
  readonly findings: readonly Finding[]
}

/** A request to count the data in a rehearsal. */
export interface DataCountRequest {
  /** The losses that the authors have declared for this upgrade; see `isDeclaredLoss`. */
  readonly declared: readonly string[]
}

/** The most names that one release can declare. */
export const declaredLossesMax = 200

/**
 * The names of the data that a release drops on purpose. A name cannot be just `*`, because that would allow every loss, including ones
 * that the author has never reviewed.
 */
export const declaredLossesSchema = z
  .array(z.string().regex(/^[^*\p{Cc}]{1,200}\*?$/u))
  .min(1)
  .max(declaredLossesMax)

/** Validates `drops`, the list of data that an upgrade removes on purpose. Returns an error message, or undefined if the list is valid. */
export function validateDeclaredLosses(drops: unknown): string | undefined {
  const { data: names } = declaredLossesSchema.safeParse(drops)
  if (names === undefined)
    return 'give 1 to 200 names such as comments, users.email or data/uploads, with a * only after the beginning of a name'
  if (names.some(name => /^[^/]*=/.test(name) && !declaredRowsPattern.test(name)))
    return 'declare rows by their table, a column and a prefix that ends with *, such as options.name=_transient_*'
  return undefined
}

/**
 * Whether the authors have declared that the data called `name` may be lost. Declaring a table includes its columns, and declaring a folder
 * includes its subfolders. A final `*` in a declared name matches any suffix. A declaration of rows covers only the loss of that name.
 */
export function isDeclaredLoss(declared: readonly string[], name: string): boolean {
  const whole = name + (name.includes('/') ? '/' : '.')
  return declared.some(each =>
    whole.startsWith(each.endsWith('*') ? each.slice(0, -1) : each.replace(/\/$/, '') + whole.slice(-1))
  )
}

/** Lists the findings of a count that stop the release, because the authors have not declared them. */
export function listUndeclaredLosses(count: DataCount | undefined, request: DataCountRequest | undefined): Finding[] {
  const isDeclared = ({ subject }: Finding): boolean => isDeclaredLoss(request?.declared ?? [], subject)
  return acceptFindings(count?.findings ?? [], 'declaration', isDeclared).filter(isBlockingFinding)
}

/** Converts a loss to a finding, whose result is a text such as `1,204 rows before, 0 after`. */
export function createLossFinding({ kind, name, before, after, hint, isTemporary, replacedBy }: DataLoss): Finding {
  const result =
    kind === 'database'
      ? `a database of ${formatSize(before)} stays behind with the old image`
      : kind === 'variety'
        ? `${describeAmount(before, 'cells')} varied before, and are all equal after`
        : `${describeAmount(before, kind)} before, ${groupDigits(after)} after`
  const found = { subject: name, result, amounts: { before, after } }
  if (isTemporary === true) return { check: 'temporaryData', ...found }
  if (replacedBy === undefined) return { check: kind, ...found, ...(hint !== undefined && { hint }) }
  const successors = replacedBy.slice(0, 3).map(toDisplayName).join(' and ')
  return { check: 'replacedData', ...found, result: `${result}, replaced by ${successors}` }
}

/** Returns a text such as `3 tables, 1,204 rows, 12 files`, or `nothing`. */
export function describeCountedData({ counted }: Pick<DataCount, 'counted'>): string {
  const units = ['tables', 'rows', 'files', 'entries'] as const
  return units.flatMap(unit => (counted[unit] ? describeAmount(counted[unit], unit) : [])).join(', ') || 'nothing'
}

const singulars = { tables: 'table', rows: 'row', files: 'file', entries: 'entry', cells: 'cell' }

function describeAmount(amount: number, unit: keyof typeof singulars): string {
  return `${groupDigits(amount)} ${unit === 'cells' ? 'filled ' : ''}${amount === 1 ? singulars[unit] : unit}`
}

function groupDigits(amount: number): string {
  return String(amount).replace(/\B(?=(\d{3})+$)/g, ',')
}

/** Returns the name of a table or a path as findings show it, and as the authors declare it. */
export function toDisplayName(name: string): string {
  return toOneLine(name).slice(0, 200)
}
