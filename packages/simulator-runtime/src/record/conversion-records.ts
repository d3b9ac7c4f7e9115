// How a conversion changes the `meta` record: when it begins, when a revert takes it up again, and when it ends.

import { omitUndefined, type CodeRef, type StateMeta, type UnfinishedConversion } from '@instar/formats'
import {
  indexSpacesOf,
  listIndexDefinitions,
  nameMissingIndexes,
  toOwnersKeySpace,
  updateCatalog,
  type IndexSpaces
} from '../collections/catalog.js'
import type { CollectionTypes } from '../collections/collection-type.js'
import { computeIndexId, isUniqueIndexId, type IndexDefinition } from '../collections/indexes.js'
import { createKeySpaceNameGenerator } from '../state/key-spaces.js'
import type { InPlaceCode } from '../conversion/layout.js'

/** The upgrade to one version. */
export interface ConvertingUpgrade extends CodeRef {
  readonly version: number
  readonly code: InPlaceCode
}

/** Names a key space for each new index that the pass before the switch must build. */
export function nameNewIndexes(meta: StateMeta, code: InPlaceCode, space: string, random: () => number): IndexSpaces {
  const changed = listIndexDefinitions(code.types.new).filter(each => !code.layout.kept.includes(each.collection))
  return nameMissingIndexes(changed, space, findReusedIndexes(meta, code), random)
}

/**
 * Returns the `meta` record in which the object's state has one more conversion, with its cursor at the start.
 * @param built the indexes of {@link nameNewIndexes}
 */
export function beginConversion(
  meta: StateMeta,
  upgrade: ConvertingUpgrade,
  space: string,
  built: IndexSpaces
): StateMeta {
  const { object } = meta.spaces
  const reused = findReusedIndexes(meta, upgrade.code)
  const oldIds = listIndexDefinitions(upgrade.code.types.old).map(computeIndexId)
  const old = Object.entries(indexSpacesOf(meta, object)).filter(([id]) => oldIds.includes(id))
  const pick = (isShared: boolean): IndexSpaces =>
    Object.fromEntries(old.filter(([, each]) => Object.values(reused).includes(each) === isShared))
  const { [space]: _built, ...catalogs } = meta.collections ?? {}
  const collections = { ...catalogs, [object]: { indexes: { ...reused, ...built } } }
  return addConversion({ ...meta, collections }, upgrade, { space, oldIndexes: pick(false), sharedIndexes: pick(true) })
}

/** Returns the conversion that a rollback from `version` undoes, unless it is finished. */
export function findConversionToUndo(meta: StateMeta, version: number): UnfinishedConversion | undefined {
  const newest = meta.conversions?.findLast(each => each.state === meta.spaces.object)
  return newest?.version === version ? newest : undefined
}

/** Returns the `meta` record in which a finished conversion is listed again. Its old indexes fill while its cursor moves back. */
export function reopenConversion(meta: StateMeta, upgrade: ConvertingUpgrade, random: () => number): StateMeta {
  const { layout, types, sharedIndexIds } = upgrade.code
  const space = createKeySpaceNameGenerator(meta.generation + 1, random)('object', meta.revision)
  const current = indexSpacesOf(meta, meta.spaces.object)
  const sharedIndexes = Object.fromEntries(
    [...sharedIndexIds].flatMap(([id, oldId]) => (current[id] === undefined ? [] : [[oldId, current[id]]]))
  )
  const oldIndexes = nameMissingIndexes(listIndexesOf(types.old, layout.converted), space, sharedIndexes, random)
  const owners = meta.collections?.[meta.spaces.object]?.former?.[toOwnersId(upgrade)]
  return addConversion(meta, upgrade, { space, oldIndexes, sharedIndexes, ...omitUndefined({ owners }) })
}

/** Returns the `meta` record after a sweep. The first owners of unique values stay for a revert, until the next upgrade. */
export function finishConversion(meta: StateMeta, conversion: UnfinishedConversion): StateMeta {
  const [{ state, version, oldIndexes }, finished] = [conversion, removeConversion(meta, conversion)]
  if (version !== meta.current || !Object.keys(oldIndexes).some(isUniqueIndexId)) return finished
  const former = { ...meta.collections?.[state]?.former, [toOwnersId(conversion)]: toOwnersKeySpace(conversion) }
  return updateCatalog(finished, state, { former })
}

function toOwnersId({ version }: { readonly version: number }): string {
  return `owners-${version}`
}

function removeConversion({ conversions = [], ...meta }: StateMeta, { space }: UnfinishedConversion): StateMeta {
  const others = conversions.filter(each => each.space !== space)
  return others.length === 0 ? meta : { ...meta, conversions: others }
}

/**
 * Returns the `meta` record without a conversion whose cursor is at the start, and with the catalog of the old version.
 * @param isReversed whether the reverse transform has replaced the rebuilt collections, whose old indexes are then stale
 */
export function undoConversion(
  meta: StateMeta,
  conversion: UnfinishedConversion,
  { types }: InPlaceCode,
  isReversed: boolean
): StateMeta {
  const { oldIndexes, sharedIndexes } = withMaintainedIndexes(meta, conversion)
  const staleIds = listIndexesOf(types.old, isReversed ? conversion.layout.rebuilt : []).map(computeIndexId)
  const all = Object.entries({ ...oldIndexes, ...sharedIndexes })
  return updateCatalog(removeConversion(meta, conversion), conversion.state, {
    indexes: Object.fromEntries(all.filter(([id]) => !staleIds.includes(id))),
    former: {
      ...meta.collections?.[conversion.state]?.former,
      ...Object.fromEntries(all.filter(([id]) => staleIds.includes(id)))
    }
  })
}

/** Returns a conversion without the shared indexes that a later version has stopped maintaining. */
export function withMaintainedIndexes(meta: StateMeta, conversion: UnfinishedConversion): UnfinishedConversion {
  const later = meta.conversions?.filter(each => each.state === conversion.state && each.version > conversion.version)
  const maintained = [indexSpacesOf(meta, conversion.state), ...(later ?? []).map(each => each.oldIndexes)].flatMap(
    Object.values<string>
  )
  const shared = Object.entries(conversion.sharedIndexes).filter(([, each]) => maintained.includes(each))
  return { ...conversion, sharedIndexes: Object.fromEntries(shared) }
}

function addConversion(
  meta: StateMeta,
  { version, bundle, entry, code: { layout, conversions } }: ConvertingUpgrade,
  spaces: Pick<UnfinishedConversion, 'space' | 'oldIndexes' | 'sharedIndexes' | 'owners'>
): StateMeta {
  const timeZone = [...conversions.values()].find(each => each.timeZone !== undefined)?.timeZone
  const conversion = {
    version,
    bundle,
    entry,
    state: meta.spaces.object,
    layout,
    ...spaces,
    ...omitUndefined({ timeZone })
  }
  return { ...meta, conversions: [...(meta.conversions ?? []), conversion] }
}

/** Returns the existing key spaces that serve as new indexes, by the ids of those. */
function findReusedIndexes(meta: StateMeta, { sharedIndexIds }: InPlaceCode): IndexSpaces {
  const current = indexSpacesOf(meta, meta.spaces.object)
  return Object.fromEntries(
    [...sharedIndexIds].flatMap(([id, oldId]) => (current[oldId] === undefined ? [] : [[id, current[oldId]]]))
  )
}

function listIndexesOf(types: CollectionTypes, names: readonly string[]): IndexDefinition[] {
  return listIndexDefinitions(types).filter(each => names.includes(each.collection))
}
