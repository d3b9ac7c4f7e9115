// A subscriber must learn that the state has gone back, even if it reconnects days later. So each watched version has a random history id
// in the database. Each batch that takes the state back deletes the ids, and the next subscriber causes a new one.

import { randomBytes } from 'node:crypto'
import { closing } from '@instar/core'
import { openDatabase } from '../state/database.js'
import { Layer } from '../state/layer.js'
import { writeLayerSynced, type Store } from '../state/store.js'

const historyKey = 'history'

/** Adds to a batch that the state goes back. */
export function withNewHistory(layer = new Layer()): Layer {
  layer.entries.set(historyKey, null)
  return layer
}

/** Records that a closed state comes from a backup. */
export async function beginNewHistory(directory: string): Promise<void> {
  await closing(await openDatabase(directory), db => writeLayerSynced(db, withNewHistory()))
}

/** The history ids of an open state, by contract revision. */
export class Histories {
  readonly #store: Store
  readonly #ids: Map<number, string>

  /** @param isServed a version that is out of service loses its id, because it can return without its data */
  constructor(store: Store, isServed: (revision: number) => boolean) {
    const stored = JSON.parse(store.read(historyKey)?.toString() ?? '[]') as Array<[number, string]>
    this.#store = store
    this.#ids = new Map(stored.filter(([revision]) => isServed(revision)))
    if (this.#ids.size < stored.length) this.#save()
  }

  getOrCreate(revision: number): string {
    let id = this.#ids.get(revision)
    if (id === undefined) {
      id = randomBytes(9).toString('base64url')
      this.#ids.set(revision, id)
      this.#save()
    }
    return id
  }

  /** No query waits for this write. A new id that is lost only causes a needless reset. */
  #save(): void {
    const layer = new Layer()
    layer.entries.set(historyKey, Buffer.from(JSON.stringify([...this.#ids])))
    void this.#store.tryCommit(layer)
  }
}
