// A twin builds its state long before the switch, and keeps no record of the entries that `map` has skipped. So the count calls `map`
// again, and discards its output. That needs no disk space.

import { listSkippedKeys } from '../build/entry-converter.js'
import { createTwinStateMapping } from '../build/state-mapping.js'
import type { UpgradeStepCode } from '../code/load-code.js'
import { indexSpacesOf, mountCollections } from '../collections/catalog.js'
import type { CompletedTransform } from '../open/apply-plan.js'
import type { StateVersionChange } from '../record/changes.js'
import { toConversionRecordsPrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import { WriteLayer } from '../state/write-layer.js'

/** Describes the switch to a twin as a finished transform. Returns undefined unless the change has used the state that a twin had built. */
export function describeBuiltTwin(
  { map, collections }: UpgradeStepCode,
  { from, to, made }: StateVersionChange
): CompletedTransform | undefined {
  if (map === undefined || made !== undefined) return undefined
  const [old, built] = [from.spaces.object, to.spaces.object]
  const prefixes = { old: toKeySpacePrefix(old), new: toKeySpacePrefix(built), notes: toConversionRecordsPrefix(built) }
  const mounted = {
    old: mountCollections(collections.old, prefixes.old, indexSpacesOf(from, old)),
    new: mountCollections(collections.new, prefixes.new)
  }
  const mapping = createTwinStateMapping(map, prefixes, mounted, new WriteLayer())
  return {
    old,
    made: { object: built, past: `${built}.none` },
    collections,
    derived: undefined,
    run: { listDropped: (db, source, signal) => listSkippedKeys(mapping, db, source, signal) }
  }
}
