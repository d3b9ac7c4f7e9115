// An inventory records the numbers of rows, cells and files in a copy of a program's data at one moment. Its only stored values
// are the prefixes in the profiles of columns. The collections and sublevels of a class take the place of tables.

import type { ColumnProfile } from './column-profile.js'

/** The counts of rows and files in a copy of a program's data. Each path begins with `data` or the name of a volume, as in `data/uploads`. */
export interface DataInventory {
  readonly databases: readonly DatabaseInventory[]
  /** The number of files directly in each folder, by path. A database's own files are left out. */
  readonly folders: ReadonlyMap<string, number>
  /** The digests of those files, by the folder's path. A file may lack its digest. */
  readonly digests?: ReadonlyMap<string, readonly FileDigest[]>
  /** The fingerprints of the files in some of the folders, by the folder's path. */
  readonly fingerprints?: ReadonlyMap<string, readonly FileFingerprint[]>
  /** The files that the release has held open for writing; see `listOpenFiles`. */
  readonly openFiles?: readonly string[]
  readonly gaps: readonly InventoryGap[]
}

/** The hashes by which the count follows a file to another folder: of its name, of that name without extensions, and of its content. */
export type FileDigest = readonly [name: number, stem: number, content: number]

/** Identifies the content of a file, without revealing it. */
export interface FileFingerprint {
  readonly name: string
  readonly modifiedMs: number
  /** The hash of the file's size and first bytes. Absent for a tiny file. */
  readonly digest?: string | undefined
}

/** One SQLite file, or one database of a server. */
export interface DatabaseInventory {
  /** The path of a file, the name of a declared database, or `<service>/<database>`. */
  readonly name: string
  readonly tables: readonly TableInventory[]
  /** A text that changes whenever a SQLite file or its write-ahead log is written. Absent for the database of a server. */
  readonly stamp?: string | undefined
}

/**
 * The counts of one table that stores rows itself. Views, virtual tables with their shadow tables, and the tables of the database system
 * are left out.
 */
export interface TableInventory {
  /** The name of the table. Outside PostgreSQL's schema `public`, it has the form `<schema>.<table>`. */
  readonly name: string
  /** The number of rows. It leaves out the declared rows, and so do the counts of the columns. */
  readonly rows: number
  /** The number of rows that each of the authors' declarations of rows matches. It lacks a declaration whose column does not exist. */
  readonly declared?: ReadonlyArray<{ readonly name: string; readonly rows: number }> | undefined
  /** Set if the table counts even if its name suggests temporary data, as a declared collection does. */
  readonly isPermanent?: boolean
  /** The tables to which this table's foreign keys refer. */
  readonly parents: readonly string[]
  readonly columns: readonly ColumnInventory[]
}

/** The counts of one column. A cell counts as filled if it is neither NULL nor an empty string. */
export interface ColumnInventory {
  readonly name: string
  readonly filled: number
  /** Whether the filled cells contain at least two different values. */
  readonly varies: boolean
  /** Set if the column belongs to the table's primary key. */
  readonly isKey?: boolean | undefined
  readonly profile?: ColumnProfile | undefined
}

/** A part of the data that could not be counted. The comparison leaves it out on both sides. */
export interface InventoryGap {
  /**
   * What was not counted: a database, `<database>/<table>`, a service, or the path of a folder. The gap also covers all names below
   * `<name>/`. An empty name covers all data.
   */
  readonly name: string
  /** The reason, as a clause that follows the word "because". It never quotes the output of a command (R23). */
  readonly cause: string
  /**
   * A part is `unreadable` if its own state is the cause, as with a damaged file. That is a loss if the part was readable before the
   * migration. A part is `inapplicable` if Instar cannot count such data, and `undecided` if the count has not finished.
   */
  readonly kind: 'unreadable' | 'inapplicable' | 'undecided'
  /** What the operator can do about an undecided part. */
  readonly remedy?: string | undefined
}

/** Whether a table or folder lies in a part of the data that was not counted. */
export function isInGap(path: string, gaps: ReadonlyArray<Pick<InventoryGap, 'name'>>): boolean {
  return gaps.some(({ name }) => name === '' || path === name || path.startsWith(`${name}/`))
}
