// An inventory has the numbers of rows, cells and files in a copy of a program's data at one moment. It has no stored value.

/** The data of a copy. A path begins with `data` or the name of a volume, as in `data/uploads`. */
export interface Inventory {
  readonly databases: readonly DatabaseInventory[]
  /** The number of files directly in each folder, by path. A database's own files and all transient paths are left out. */
  readonly folders: ReadonlyMap<string, number>
  readonly gaps: readonly Gap[]
}

/** One SQLite file, or one database of a server. */
export interface DatabaseInventory {
  /** The path of a file, the name of a declared database, or `<service>/<database>`. */
  readonly name: string
  readonly tables: readonly TableInventory[]
}

/** A table with rows of its own. Views, virtual tables with their shadow tables, and the tables of the database system are left out. */
export interface TableInventory {
  /** Outside PostgreSQL's schema `public`, the name is `<schema>.<table>`. */
  readonly name: string
  readonly rows: number
  /** The tables to which its foreign keys refer. */
  readonly parents: readonly string[]
  readonly columns: readonly ColumnInventory[]
}

/** A cell is filled if it is neither NULL nor an empty text. */
export interface ColumnInventory {
  readonly name: string
  readonly filled: number
  /** Whether two filled cells differ. */
  readonly varies: boolean
}

/** A part of the data that could not be counted. The comparison leaves it out on both sides. */
export interface Gap {
  /** A database, `<database>/<table>`, a service, or the path of a folder. It also covers all names below `<name>/`. The empty name covers all. */
  readonly name: string
  /** A clause that follows "because". It quotes no output of a command (R23). */
  readonly cause: string
}
