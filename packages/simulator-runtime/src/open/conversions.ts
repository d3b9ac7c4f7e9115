// Mounts, begins and undoes the conversions in place while a host opens its state; see `../conversion/conversion-layer.ts`.

import { InstarError, invariant, listActiveConversions, type StateMeta } from '@instar/formats'
import { findOrReopenConversion } from '../build/conversion-sweeper.js'
import { refuseWritesToStayingCollections } from '../build/in-place-mapping.js'
import { createRollbackStateMapping } from '../build/state-mapping.js'
import { OldStateAccessForTransform } from '../state/transform-access.js'
import { loadInPlaceCode } from '../code/load-code.js'
import { indexSpacesOf, mountCollections } from '../collections/catalog.js'
import type { ConvertingDatabase } from '../conversion/converting-database.js'
import { withMaintainedIndexes } from '../record/conversion-records.js'
import { defaultHostLimits } from '../default-limits.js'
import type { HostRuntimeInit } from '../host-types.js'
import { toConversionRecordsPrefix, toKeySpacePrefix, toLossyEntriesKeySpace } from '../state/key-spaces.js'
import { iterateEntryChunks } from '../state/merged-entries.js'
import type { StoredMetaRecord } from '../state/meta.js'
import { writeBatchSynced } from '../state/store.js'
import { PrefixedStateView, subtractPrefixes, toPrefixKeyRange } from '../state/view.js'
import { WriteLayer } from '../state/write-layer.js'
import { toCollectionPrefix } from '../collections/indexes.js'
import type { InPlaceChange, StateVersionChange } from '../record/changes.js'
import { writeMetaRecord } from '../record/meta-record.js'
import type { CollectionsInit } from './reconcile-collections.js'
import { createEntryByEntryTransform, loadForwardTransform, runTransform } from './transform.js'

export interface ConversionsInit extends CollectionsInit, Pick<HostRuntimeInit, 'load'> {
  readonly db: ConvertingDatabase
}

/**
 * Mounts the unfinished conversions of the states that the host uses. Each is read with the bundle that has begun it, even if a repair has
 * superseded that version. Other code could give the remaining entries another meaning than the swept ones.
 * @throws InstarError BundleLoadFailed
 */
export async function mountConversions(
  { db, load }: Pick<ConversionsInit, 'db' | 'load'>,
  meta: StateMeta
): Promise<void> {
  for (const conversion of listActiveConversions(meta)) {
    if (db.findLayer(conversion) !== undefined) continue
    const code = await loadInPlaceCode(conversion, load)
    if (code === undefined)
      throw new InstarError('BundleLoadFailed', `The code of version ${conversion.version} lacks its converters.`)
    await db.mount(withMaintainedIndexes(meta, conversion), code)
  }
}

/**
 * Before a rollback, returns the swept entries to their old form. Normally the previous host has done that while it served calls.
 * Returns the `meta` record, which then lists the conversion to undo.
 */
export async function rewindConversion(init: ConversionsInit, stored: StoredMetaRecord): Promise<StoredMetaRecord> {
  const { db, plan, signal, random } = init
  const step = plan.reverse?.find(each => each.from === stored.meta.current)
  const code = step && init.code.reverse.get(step.from)?.inPlace
  if (step === undefined || code === undefined) return stored
  const writes = new WriteLayer()
  const [meta, conversion] = findOrReopenConversion(stored.meta, { ...step, version: step.from, code }, random, writes)
  if (meta !== stored.meta) await writeMetaRecord(init, { ...stored, meta }, writes)
  const layer = db.findLayer(conversion) ?? (await db.mount(conversion, code))
  while (layer.cursor !== layer.start) {
    signal.throwIfAborted()
    await db.moveCursor(layer, 'back', defaultHostLimits.sweepStepEntries)
  }
  return { ...stored, meta }
}

/**
 * Unmounts a conversion whose cursor is at the start, and settles its contested unique values. Then converts its rebuilt data back, over
 * the old entries that it has hidden. A kill does no harm: the conversion is still recorded, and still hides those entries.
 */
export async function undoInPlace(
  init: ConversionsInit,
  { from, to, made, step }: StateVersionChange,
  { code, conversion }: InPlaceChange,
  name: string
): Promise<void> {
  const { db } = init
  const [converted, layer] = [db.fork(), db.findLayer(conversion)]
  invariant(layer !== undefined, 'a conversion is mounted before it is undone')
  db.unmount()
  for await (const writes of layer.planSettlement()) {
    init.signal.throwIfAborted()
    await writeBatchSynced(db, writes)
  }
  if (made === undefined) return
  const entries = init.code.reverse.get(from.current)?.entries
  invariant(entries !== undefined, 'a derived upgrade has a reverse transform by entries')
  const [state, aside] = [
    toKeySpacePrefix(conversion.state),
    toKeySpacePrefix(toLossyEntriesKeySpace(conversion.space))
  ]
  const prefixes = {
    new: toKeySpacePrefix(conversion.space),
    past: toKeySpacePrefix(made.past),
    old: state,
    aside,
    notes: toConversionRecordsPrefix(made.object)
  }
  const collections = {
    old: mountCollections(code.types.old, state),
    new: mountCollections(code.types.new, state, indexSpacesOf(from, conversion.state))
  }
  // An interrupted attempt may have set entries aside already.
  const extra = conversion.layout.converted.map(each => toCollectionPrefix(aside, each))
  const stale = [...layer.hiddenRanges, ...subtractPrefixes(toPrefixKeyRange(aside), extra)]
  await runTransform(init, to.current, name, async states => {
    for (const range of stale)
      for await (const part of iterateEntryChunks(states.old.all(range)))
        for (const [key] of part) await states.built.write(key, null)
    const reader = new OldStateAccessForTransform(converted, states.onReadError)
    const newState = new PrefixedStateView(reader, state)
    const options = {
      initial: new WriteLayer(),
      reader,
      fits: init.refusesMisfits !== true,
      newState,
      loadForward: () => loadForwardTransform(init, step)
    }
    const mapping = createRollbackStateMapping(entries, prefixes, collections, options)
    return createEntryByEntryTransform(refuseWritesToStayingCollections(mapping, conversion.layout, state))(states)
  })
}
