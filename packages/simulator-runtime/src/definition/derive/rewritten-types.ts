// A collection can need a conversion although its two types have the same structure, because a default, an option or a normalisation differs.
// The draft then offers a change that only stores each entry again.

import type { UnexplainedType } from './change-stub.js'
import type { CollectionPair } from './collections.js'
import { findObjectShapesConvertedByField, isNormalisationNote, listLinksRecursively, type ShapeLink } from './link.js'

/** Finds the differences that shapes do not show. That needs the real validators, so only the build can do it. */
export interface HiddenDifferences {
  /** Whether the types of a collection have other defaults or options. */
  hasOtherDetails(pair: CollectionPair): boolean
  /** Whether the new type may change a value that the old type has stored. */
  hasNewNormalisation(link: ShapeLink): boolean
}

/** Returns the types that need a change, with those whose entries must be stored again. */
export function addRewrittenTypes(
  unexplained: readonly UnexplainedType[],
  pairs: readonly CollectionPair[],
  hidden: HiddenDifferences
): UnexplainedType[] {
  const types = new Map(unexplained.map(each => [each.link, each]))
  for (const pair of pairs) {
    const find = (link: ShapeLink): UnexplainedType => {
      const fields = findObjectShapesConvertedByField(link) && { old: [], new: [] }
      return types.get(link) ?? { link, path: `collections.${pair.old}`, methods: [], fields, hasOtherRules: false }
    }
    for (const link of listNormalisedTypes(pair.value, hidden)) types.set(link, withNormalisation(find(link), hidden))
    const isConverted = listLinksRecursively(pair.value).some(
      link => types.has(link) || link.notes.some(each => each.step !== undefined)
    )
    // A change of any part stores the whole entry again. Only that of an object needs no functions.
    const part = listLinksRecursively(pair.value).find(link => link.parts.some(each => each.field)) ?? pair.value
    if (!isConverted && hidden.hasOtherDetails(pair)) types.set(part, find(part))
  }
  return [...types.values()]
}

/** Lists the outermost objects that contain a new normalisation. Outside all objects, it lists the normalising type itself. */
function listNormalisedTypes(root: ShapeLink, hidden: HiddenDifferences): ShapeLink[] {
  const known = new Map<ShapeLink, ShapeLink[]>()
  function visit(link: ShapeLink): ShapeLink[] {
    if (known.has(link) || !hidden.hasNewNormalisation(link)) return known.get(link) ?? []
    if (link.parts.some(each => each.field !== undefined)) return [link]
    // A recursive type finds nothing in itself.
    known.set(link, [])
    const nested = new Set(link.parts.flatMap(each => visit(each.link)))
    const found = nested.size > 0 ? [...nested] : [link]
    known.set(link, found)
    return found
  }
  return visit(root)
}

/** The new validator normalises the entries by itself. So a field that differs in nothing else needs no code from the author. */
function withNormalisation(type: UnexplainedType, hidden: HiddenDifferences): UnexplainedType {
  const { link, fields } = type
  const parts = link.parts.filter(each => each.field !== undefined && hidden.hasNewNormalisation(each.link))
  if (fields === undefined || link.parts.every(each => each.field === undefined)) return { ...type, normalised: 'all' }
  const automatic = parts.filter(part =>
    listLinksRecursively(part.link).every(each => each.notes.every(isNormalisationNote))
  )
  const others = (side: 'old' | 'new') =>
    fields[side].filter(key => !automatic.some(each => each.field?.[side] === key))
  const normalised = parts.flatMap(each => each.field?.old ?? [])
  return { ...type, fields: { old: others('old'), new: others('new') }, normalised }
}
