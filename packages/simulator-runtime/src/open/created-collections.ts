// The rollback of a patch leaves the entries of its new collections in the state, because they are acknowledged writes. The old class does
// not know them, so its next upgrade cannot name them. The catalog therefore records which collections a patch has created, and a derived
// upgrade keeps their entries as they are. A later version that declares such a collection finds them again.

import { useAndClose } from '@instar/formats'
import type { CollectionTypes } from '../collections/collection-type.js'
import { toCollectionPrefix } from '../collections/indexes.js'
import type { StateVersionChange } from '../record/changes.js'
import type { HostDatabaseContext } from '../record/meta-record.js'
import { toKeySpacePrefix } from '../state/key-spaces.js'
import { iterateStoredEntries } from '../state/merged-entries.js'
import { toPrefixKeyRange } from '../state/view.js'

/**
 * Returns the field `created` of the catalog after a change.
 * @param types the collections after the change. Empty for a step that the plan's version follows
 */
export async function listCreatedCollections(
  { db, plan }: HostDatabaseContext,
  { from, step }: StateVersionChange,
  types: CollectionTypes
): Promise<readonly string[]> {
  const { created = [], types: served = {} } = from.collections?.[from.spaces.object] ?? {}
  if (plan.rollBack !== undefined || step === undefined || 'restoresCollections' in step) return created
  // An upgrade that removes a collection can use its name for other data.
  const names = new Set(created.filter(name => types.has(name) || !Object.hasOwn(served, name)))
  for (const name of 'transform' in step && step.transform === 'none' ? types.keys() : []) {
    if (Object.hasOwn(served, name)) continue
    // A collection that begins with entries has adopted a sublevel, which the old class goes on using after a rollback.
    const range = toPrefixKeyRange(toCollectionPrefix(toKeySpacePrefix(from.spaces.object), name))
    const first = await useAndClose(iterateStoredEntries(db, range, { reverse: false, limit: 1 }), each => each.next(1))
    if (first.length === 0) names.add(name)
  }
  return [...names]
}
