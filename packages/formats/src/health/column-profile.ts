// Some rules of the count need more than the number of filled cells. So the count also takes a *profile* of each column, from a limited
// number of rows. A profile is optional: without one, the rules stop a doubtful release, and give no hint.

/** A summary of the filled cells in the first `profileLimits.rows` rows of a column. */
export interface ColumnProfile {
  readonly cells: number
  /** The number of cells with the most frequent value. Long values count as different from each other. */
  readonly commonest: number
  /**
   * The sum of the hashes of all values that are neither long nor tiny. If values move between two columns of a database, one sum falls by
   * as much as the other rises.
   */
  readonly checksum: number
  /**
   * The most frequent matches of `prefixPattern` among the texts, each with its number of cells. These are stored values, so they must not
   * leave the peer (R23).
   */
  readonly prefixes: ReadonlyArray<readonly [prefix: string, cells: number]>
}

/** The limits that keep a profile cheap. */
export const profileLimits = {
  rows: 10_000,
  /** The most cells to read in one database server, or in all SQLite files together. */
  cells: 2_000_000,
  /** A shorter value is tiny. Small numbers and flags are equal in unrelated tables. */
  valueBytesMin: 4,
  /** A longer value is long, and is never loaded. */
  valueBytesMax: 255,
  prefixes: 20
}

/** Matches the first word of a text with the separators around it, such as `_transient_`. JavaScript, PostgreSQL and MariaDB read it alike. */
export const prefixPattern = '^[_.:/-]{0,4}[A-Za-z0-9]{1,40}[_.:/-]?'

/** Whether a text from an untrusted count is a whole match of `prefixPattern`. Such a text is safe in a terminal and in a quoted argument. */
export function isPrefix(text: string): boolean {
  return new RegExp(`${prefixPattern}$`).test(text)
}

/** Selects the tables whose columns get a profile, the smallest first, and subtracts their cells from `budget`. */
export function selectTablesToProfile<Table extends { readonly rows: number; readonly columns: readonly unknown[] }>(
  tables: readonly Table[],
  budget: { cellsLeft: number }
): Table[] {
  const countCells = ({ rows, columns }: Table): number => Math.min(rows, profileLimits.rows) * columns.length
  const selected: Table[] = []
  for (const table of tables.filter(each => each.rows > 0).sort((a, b) => countCells(a) - countCells(b))) {
    if (countCells(table) > budget.cellsLeft) break
    budget.cellsLeft -= countCells(table)
    selected.push(table)
  }
  return selected
}
