import {
  openDatabase,
  readMeta,
  prefixOf,
  withinSpace,
  toBytes,
  type Database,
  afterPrefix
} from '@instar/simulator-runtime/internal'
import type { Entries } from '../reference/memory-state.js'

/** Reads the data that the checked code has actually stored in its database. */
export class StoredState {
  #place: { readonly db: Database; readonly directory: string } | undefined

  /** Opens the database of the test object. */
  readonly open = async (directory: string): Promise<Database> => {
    const db = await openDatabase(directory)
    this.#place = { db, directory }
    return db
  }

  /** Returns the stored entries of the object, or of the simulation object for one contract version. Empty while the database is closed. */
  async entriesOf(owner: 'object' | number): Promise<Entries> {
    if (this.#place?.db.status !== 'open') return new Map()
    const { db, directory } = this.#place
    const spaces = (await readMeta(db, directory))?.meta.spaces
    const space = owner === 'object' ? spaces?.object : (spaces?.past[owner] ?? spaces?.future[owner])
    if (space === undefined) return new Map()
    const prefix = prefixOf(space)
    const entries = await db.iterator({ gte: toBytes(prefix), lt: toBytes(afterPrefix(prefix)) }).all()
    return new Map(entries.map(([key, value]) => [withinSpace(key.toString('latin1')), value]))
  }
}
