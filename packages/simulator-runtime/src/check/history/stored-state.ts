import { pathOf } from '../../host/build/mapped-entry.js'
import { openDatabase } from '../../host/open/database.js'
import { readMeta } from '../../host/open/meta.js'
import { prefixOf, withinSpace } from '../../host/open/spaces.js'
import { toBytes, type ByteKey } from '../../host/state/layer.js'
import type { Database } from '../../host/state/merged-entries.js'
import { afterPrefix, decodedValue } from '../../host/state/view.js'
import { show } from '../plain-values.js'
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

/** Decodes a value as JSON, the default encoding. Returns the raw bytes if the class uses another encoding. */
export function valueOf(bytes: Buffer): unknown {
  try {
    return decodedValue(bytes)
  } catch {
    return bytes
  }
}

/** Returns a key with the names of its sublevels, such as `rooms/a`. */
export function nameOfKey(key: ByteKey): string {
  const { names, rest } = pathOf(key)
  return [...names, toBytes(rest).toString('utf8')].join('/')
}

export function showEntries(entries: Entries): string {
  return show(new Map([...entries].map(([key, value]) => [nameOfKey(key), valueOf(value)])))
}
