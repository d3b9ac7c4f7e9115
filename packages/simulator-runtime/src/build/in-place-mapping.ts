// The pass before the switch of a derived upgrade that leaves collections where they are (§8). It changes no entry of the state:
//
// - It skips the collections that are kept or dropped.
// - It checks each entry of a converted collection, and writes only the rows of new indexes. After a rehearsal, it skips
//   the entries that have not changed since, unless it needs their rows.
// - It builds the other collections in the conversion's own key space.

import { messageOf, type ConversionLayout } from '@instar/formats'
import { mountCollections, type IndexSpaces } from '../collections/catalog.js'
import { toCollectionPrefix } from '../collections/indexes.js'
import type { InPlaceCode } from '../conversion/layout.js'
import { createUncoveredDataError } from '../definition/derive/transform.js'
import type { StateAccess } from '../state/access.js'
import { stripKeySpacePrefix, toKeySpacePrefix } from '../state/key-spaces.js'
import type { ByteKey } from '../state/write-layer.js'
import { formatStateKey } from './entry-converter.js'
import { createIndexMapping, withIndexRows } from './index-mapping.js'
import { LazyStateEntry, type StateMapping } from './state-mapping.js'

/** The mapping of the pass. `checked` grows with each entry of a converted collection. */
export interface InPlaceMapping extends StateMapping {
  readonly checked: { readonly entries: number; readonly bytes: number }
}

interface InPlacePassInit {
  /** The key space of the state. */
  readonly state: string
  /** The key space of the rebuilt entries. */
  readonly built: string
  readonly newIndexes: IndexSpaces
  /** The collections that a patch has created. Their entries need no name in the upgrade. */
  readonly created: readonly string[]
  /** Present if a rehearsal has checked all entries, except those with these keys. */
  readonly unchecked?: ReadonlySet<ByteKey> | undefined
}

/** Lists the key prefixes of the collections that stay in the state with this key prefix. */
export function listStayingPrefixes({ kept, converted }: ConversionLayout, state: ByteKey): ByteKey[] {
  return [...kept, ...converted].map(name => toCollectionPrefix(state, name))
}

/** @param whole the mapping that would build the whole new state in the key space `built` */
export function createInPlaceMapping(whole: StateMapping, code: InPlaceCode, init: InPlacePassInit): InPlaceMapping {
  const { layout, types, derivation } = code
  const [state, built] = [toKeySpacePrefix(init.state), toKeySpacePrefix(init.built)]
  const toPrefix = (name: string): ByteKey => toCollectionPrefix(state, name)
  const checked = { entries: 0, bytes: 0 }
  const converted = mountCollections(types.new, state, init.newIndexes).flatMap(({ type, prefix, indexes }) => {
    const conversion = code.conversions.get(type.name)
    if (conversion === undefined) return []
    const check = (source: ByteKey, value: Buffer): void => {
      try {
        conversion.check(source.slice(prefix.length), value)
      } catch (cause) {
        throw new TypeError(`the entry ${formatStateKey(source)} cannot be converted: ${messageOf(cause)}`, { cause })
      }
      checked.entries++
      checked.bytes += source.length - state.length + value.length
    }
    return { prefix, indexes, conversion, check }
  })
  const rows = createIndexMapping(converted, whole.notes)
  const rebuilding = withIndexRows(
    refuseWritesToStayingCollections(whole, layout, built),
    mountCollections(types.new, built, init.newIndexes)
  )
  const dropped = layout.rebuilt.filter(
    name => derivation.declared?.drops?.includes(name) === true && !isConvertedFrom(code, name)
  )
  const rehearsed = converted.filter(each => init.unchecked !== undefined && each.indexes.length === 0)
  const skipped = [...[...layout.kept, ...dropped].map(toPrefix), ...rehearsed.map(each => each.prefix)]
  const rebuilt = layout.rebuilt.map(toPrefix)
  const findConverted = (source: ByteKey) => converted.find(each => source.startsWith(each.prefix))
  const checkUntyped = (source: ByteKey, value: Buffer): void => {
    const entry = new LazyStateEntry(stripKeySpacePrefix(source), value)
    const name = derivation.findUncoveredName?.(entry)
    if (name !== undefined && !init.created.includes(entry.sublevel[0] ?? ''))
      throw createUncoveredDataError(entry, name)
  }
  return {
    ...rebuilding,
    checked,
    skipped,
    listChanged: () => [...(init.unchecked ?? [])].filter(key => rehearsed.some(each => key.startsWith(each.prefix))),
    findCheck(source) {
      const collection = findConverted(source)
      if (collection !== undefined) return collection.indexes.length === 0 ? collection.check : undefined
      if (skipped.some(each => source.startsWith(each))) return () => undefined
      return layout.rebuildsUntyped || rebuilt.some(each => source.startsWith(each)) ? undefined : checkUntyped
    },
    toTargetKey: source => (findConverted(source) === undefined ? whole.toTargetKey(source) : undefined),
    describeConflict: row => rows.describeConflict?.(row) ?? rebuilding.describeConflict?.(row),
    apply(source, value, states) {
      const collection = findConverted(source)
      collection?.check(source, value)
      return collection
        ? rows.apply(source, collection.conversion.up(value), states)
        : rebuilding.apply(source, value, states)
    }
  }
}

/**
 * Extends a mapping, so that it cannot write to a collection that stays where it is. Such a write would be lost, or would change the state
 * before the switch. It needs a hand-written function that does not name the collection; see `compileInPlaceCode`.
 */
export function refuseWritesToStayingCollections(
  mapping: StateMapping,
  layout: ConversionLayout,
  target: ByteKey
): StateMapping {
  const staying = listStayingPrefixes(layout, target)
  const guard = (made: StateAccess): StateAccess => ({
    ...made,
    write(key, bytes) {
      const name = staying.find(each => key.startsWith(each))?.slice(target.length + 1, -1)
      if (name === undefined) return made.write(key, bytes)
      throw new TypeError(
        `a function in \`collections\` writes to ${name} without naming it: write that name in the function itself, so that Instar rebuilds ${name}`
      )
    }
  })
  return {
    ...mapping,
    apply: (source, value, { old, made }) => mapping.apply(source, value, { old, made: guard(made) })
  }
}

function isConvertedFrom({ derivation: { collections = [], declared } }: InPlaceCode, name: string): boolean {
  return collections.some(each => each.old === name) || declared?.collections?.[name]?.up !== undefined
}
