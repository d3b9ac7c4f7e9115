// A rehearsal counts the data in its copy of the state, before and after the migration (docs/concepts/health.md#the-count). This file
// defines the result. Table names, file names and counts reveal what a peer stores. So its announcement names only the kind of a loss,
// such as "rows are missing".

import * as z from 'zod'
import type { Reason } from '../reason.js'
import { formatSize } from '../format.js'

/** The ways in which a release can lose data, the worst first. Each kind maps to the text that other peers see. */
const lossTexts = {
  database: 'an image leaves a database behind',
  entries: 'entries are missing',
  rows: 'rows are missing',
  files: 'files are missing',
  cells: 'a column has lost values',
  variety: 'a column is reset to one value'
} as const

/** The kind of data that a release loses, such as rows or files. */
export type DataLossKind = keyof typeof lossTexts

/** All kinds of losses, the worst first. */
export const dataLossKinds = Object.keys(lossTexts) as DataLossKind[]

/**
 * Data that a test migration has lost: it existed in the copy of the state before the migration, and is missing afterwards. This record
 * contains only names and counts, and no stored values.
 */
export interface DataLoss {
  readonly kind: DataLossKind
  /** The name under which the authors can declare the loss, such as `comments`, `users.email` or `data/uploads`. */
  readonly name: string
  /** The amount of data before the migration: a number of entries, rows, files or non-empty cells. If a whole database is lost, its size in bytes. */
  readonly before: number
  readonly after: number
  /** Set if the loss does not stop the release: the authors have declared it, or the operator has approved it. */
  readonly acceptedBy?: 'authors' | 'operator' | undefined
}

/** The result of counting the data before and after a migration. */
export interface DataCount {
  /** How many tables, rows, files and entries existed before the migration, and were compared with the result. */
  readonly counted: Readonly<Partial<Record<'tables' | 'rows' | 'files' | 'entries', number | undefined>>>
  /** One text for each part of the data that could not be counted. Each text gives the cause, and may name tables or files. */
  readonly gaps: readonly string[]
  readonly losses: readonly DataLoss[]
}

/** A request to count the data in a rehearsal. */
export interface DataCountRequest {
  /** The losses that the authors have declared for this upgrade; see `isDeclaredLoss`. */
  readonly declared: readonly string[]
}

/**
 * The names of the data that a release drops on purpose. A name cannot be just `*`, because that would allow every loss, including ones
 * that the author has never reviewed.
 */
export const declaredLossesSchema = z
  .array(z.string().regex(/^[^*\p{Cc}]{1,200}\*?$/u))
  .min(1)
  .max(200)

/** Validates `drops`, the list of data that an upgrade removes on purpose. Returns an error message, or undefined if the list is valid. */
export function validateDeclaredLosses(drops: unknown): string | undefined {
  if (declaredLossesSchema.safeParse(drops).success) return undefined
  return 'give 1 to 200 names such as comments, users.email or data/uploads, with a * only after the beginning of a name'
}

/**
 * Whether the authors have declared that the data called `name` may be lost. Declaring a table includes its columns, and declaring a folder
 * includes its subfolders. A final `*` in a declared name matches any suffix.
 */
export function isDeclaredLoss(declared: readonly string[], name: string): boolean {
  const whole = name + (name.includes('/') ? '/' : '.')
  return declared.some(each =>
    whole.startsWith(each.endsWith('*') ? each.slice(0, -1) : each.replace(/\/$/, '') + whole.slice(-1))
  )
}

/** Marks the losses that the authors have declared. */
export function markDeclaredLosses(count: DataCount, declared: readonly string[]): DataCount {
  const mark = (loss: DataLoss): DataLoss =>
    isDeclaredLoss(declared, loss.name) ? { ...loss, acceptedBy: 'authors' } : loss
  return { ...count, losses: count.losses.map(mark) }
}

/** Lists the losses that stop the release. */
export function listUnacceptedLosses(count: DataCount | undefined): DataLoss[] {
  return count?.losses.filter(each => each.acceptedBy === undefined) ?? []
}

const shownMax = 3

/** Describes data losses in one clause. Returns undefined if there are none. */
export function describeDataLosses(losses: readonly DataLoss[]): Reason | undefined {
  if (losses.length === 0) return undefined
  const kinds = new Set(losses.map(each => lossTexts[each.kind]))
  const more = losses.length > shownMax ? [`and ${losses.length - shownMax} more`] : []
  const details = [...losses.slice(0, shownMax).map(describeDataLoss), ...more]
  const lead = 'it loses data on a copy'
  return { code: 'loss', words: `${lead} (${[...kinds].join('; ')})`, withOutput: `${lead} (${details.join('; ')})` }
}

/** Returns a text such as `comments: 1,204 rows before, 0 after`. */
export function describeDataLoss({ kind, name, before, after }: DataLoss): string {
  if (kind === 'database') return `${name}: a database of ${formatSize(before)} stays behind with the old image`
  if (kind === 'variety') return `${name}: ${describeAmount(before, 'cells')} varied before, and are all equal after`
  return `${name}: ${describeAmount(before, kind)} before, ${groupDigits(after)} after`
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

/**
 * Whether the name of a table, a path or a collection suggests temporary data, such as sessions or caches. Correct releases often purge
 * such data.
 */
export function nameSuggestsTemporaryData(name: string): boolean {
  const words = name.replace(/([a-z\d])([A-Z])/g, '$1 $2').toLowerCase()
  return /session|cache|queue|token|migration|(?<![a-z])((job|lock|log|tmp|temp)s?|index(es)?|indices)(?![a-z])/.test(
    words
  )
}
