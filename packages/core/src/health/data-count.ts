// A rehearsal counts the data on its copy, before and after the migration (docs/concepts/health.md#the-count). This file has the result.
// Names and numbers reveal what a peer stores, so other peers learn only the kind of a loss.

/** The ways in which a release can lose data, the worst first, with the words for other peers. */
const lossWords = {
  database: 'an image leaves a database behind',
  entries: 'entries are missing',
  rows: 'rows are missing',
  files: 'files are missing',
  cells: 'a column has lost values',
  variety: 'a column is reset to one value'
} as const

/** What a release loses. */
export type LossKind = keyof typeof lossWords

/** All kinds of losses, the worst first. */
export const lossKinds = Object.keys(lossWords) as LossKind[]

/** Data that the copy had before the migration, and lacks after it. It contains no stored value. */
export interface Loss {
  readonly kind: LossKind
  /** The name under which the authors can declare the loss, such as `comments`, `users.email` or `data/uploads`. */
  readonly name: string
  /** The number of entries, rows, files or filled cells. For a database, the number of bytes. */
  readonly before: number
  readonly after: number
  /** Set if the loss does not stop the release: the authors have declared it, or the operator has approved it. */
  readonly acceptedBy?: 'authors' | 'operator' | undefined
}

/** The result of counting the data before and after a migration. */
export interface DataCount {
  /** What was counted before the migration, and compared after it. */
  readonly counted: Readonly<Partial<Record<'tables' | 'rows' | 'files' | 'entries', number | undefined>>>
  /** One clause for each part of the data that was not counted, with the cause. The clauses can contain names. */
  readonly gaps: readonly string[]
  readonly losses: readonly Loss[]
}

/** The order to count the data in a rehearsal. */
export interface CountOrder {
  /** The losses that the authors have declared for this upgrade; see `isDeclaredLoss`. */
  readonly declared: readonly string[]
}

/** Whether one of the `declared` names covers the loss with this name. */
export function isDeclaredLoss(declared: readonly string[], name: string): boolean {
  return declared.includes(name)
}
