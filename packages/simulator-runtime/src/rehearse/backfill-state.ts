// A backfill changes the results of all queries that use the filled field, such as a search or a sum. So the replay needs a control: the
// running release on a copy that has the filled values already (docs/reference/health.md#results-after-a-pure-conversion).

import type { StateMeta } from '@instar/formats'
import { LazyStateEntry } from '../build/state-mapping.js'
import type { UpgradeStepCode } from '../code/load-code.js'
import { indexSpacesOf, mountCollections } from '../collections/catalog.js'
import { createCollectionViews } from '../collections/collection-view.js'
import { createKeySpaceView } from '../open/transform.js'
import type { StateDatabase } from '../state/database.js'
import { stripKeySpacePrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import { iterateEntriesExcept, iterateEntryChunks } from '../state/merged-entries.js'
import { NewStateAccessForTransform } from '../state/transform-access.js'
import { toPrefixKeyRange } from '../state/view.js'

/**
 * Stores the values that a derived upgrade fills in, in the old form and with the old indexes. Use it only on a copy. Returns the number
 * of changed entries.
 */
export async function backfillOldState(
  db: StateDatabase,
  meta: StateMeta,
  { derived, earlier, collections }: UpgradeStepCode,
  signal: AbortSignal
): Promise<number> {
  const backfill = derived?.derivation.backfill
  if (backfill === undefined || earlier !== undefined) return 0
  const [space, access] = [meta.spaces.object, new NewStateAccessForTransform(db, () => signal.throwIfAborted())]
  const prefix = toKeySpacePrefix(space)
  const mounted = mountCollections(collections.old, prefix, indexSpacesOf(meta, space))
  const states = { oldState: createKeySpaceView(access, space), oldCollections: createCollectionViews(access, mounted) }
  let filled = 0
  for await (const part of iterateEntryChunks(iterateEntriesExcept(db, toPrefixKeyRange(prefix)))) {
    for (const [key, value] of part)
      if (await backfill(new LazyStateEntry(stripKeySpacePrefix(key), value), states)) filled++
    await access.flush()
  }
  return filled
}
