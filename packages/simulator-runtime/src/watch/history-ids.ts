// A subscriber must find out that the state was rolled back or restored, even if it reconnects days later. So each watched version has a
// random history id in the database. Each batch that rolls the state back deletes these ids, and a new id is created for the next
// subscriber.

import { randomBytes } from 'node:crypto'
import { useAndClose } from '@instar/formats'
import { openStateDatabase } from '../state/database.js'
import { WriteLayer } from '../state/write-layer.js'
import { writeBatchSynced, type StateStore } from '../state/store.js'

const historyKey = 'history'

/**
 * Adds the deletion of all history ids to a batch that rolls the state back. Subscribers then see a new id, which tells them that the state
 * was rolled back.
 */
export function deleteSubscriptionHistoryIds(layer = new WriteLayer()): WriteLayer {
  layer.entries.set(historyKey, null)
  return layer
}

/**
 * Deletes the history ids of a state that was restored from a backup, so that subscribers notice that the state has returned to an earlier
 * point. No host may have the state open.
 */
export async function resetSubscriptionHistory(directory: string): Promise<void> {
  await useAndClose(await openStateDatabase(directory), db => writeBatchSynced(db, deleteSubscriptionHistoryIds()))
}

/** The random ids by which subscribers detect that the state was rolled back. Each contract version has its own id. */
export class SubscriptionHistoryIds {
  readonly #store: StateStore
  readonly #ids: Map<number, string>

  /**
   * Loads the stored history ids, and deletes the ids of contract versions that the host no longer serves. If such a version is served
   * again later, it may lack its earlier data, so its subscribers must get a new id.
   * @param isServed whether the host serves a contract version
   */
  constructor(store: StateStore, isServed: (revision: number) => boolean) {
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

  /** Stores the ids in the background. If a crash loses a new id, subscribers only get an unnecessary reset. */
  #save(): void {
    const layer = new WriteLayer()
    layer.entries.set(historyKey, Buffer.from(JSON.stringify([...this.#ids])))
    void this.#store.tryCommit(layer)
  }
}
