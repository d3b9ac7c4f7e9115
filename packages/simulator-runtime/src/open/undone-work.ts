import type { StateMeta } from '@instar/core'
import type { Database } from '@instar/disk/level'
import { Layer } from '../state/layer.js'
import { partsOf, storedEntries } from '../state/merged-entries.js'
import { prefixRange } from '../state/view.js'
import { prefixOf, undoSpaceOf } from '../state/spaces.js'

/**
 * Returns the writes that make an object's pending work match a restored copy of its state. They put its timers, and the calls that it has
 * queued for itself, back as they were before the upgrade.
 */
export async function undoneWork(db: Database, meta: StateMeta): Promise<Layer> {
  const prefix = prefixOf(undoSpaceOf(meta))
  const layer = new Layer()
  for await (const part of partsOf(storedEntries(db, prefixRange(prefix))))
    for (const [key, value] of part) layer.entries.set(key.slice(prefix.length), value.length === 0 ? null : value)
  return layer
}
