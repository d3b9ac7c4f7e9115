// Decides what a derived upgrade does with each collection (§8). The decision uses only the upgrade's code, so the author's plan, the
// rehearsal and every peer agree on it.

import { isSameJson, type ConversionLayout } from '@instar/formats'
import { compileCollections, type CollectionType, type CollectionTypes } from '../collections/collection-type.js'
import { hasSameDefaults } from '../collections/defaults.js'
import { hasNewNormalisation } from '../collections/normalisations.js'
import { computeIndexId, type IndexDefinition, type PathStep } from '../collections/indexes.js'
import type { UpgradeDefinition } from '../definition/define-upgrade.js'
import type { CollectionPair } from '../definition/derive/collections.js'
import type { ConverterPair } from '../definition/derive/converters.js'
import type { DerivedUpgradeMetadata } from '../definition/derive/derive.js'
import {
  findObjectShapesConvertedByField,
  isSameValidator,
  listLinksRecursively,
  type OldAndNew,
  type ShapeLink
} from '../definition/derive/link.js'
import { isNullishShape, normalisationDescription } from '../definition/derive/shapes/shape.js'
import type { MappedEntry } from '../definition/twin.js'
import { CollectionConversion } from './collection-conversion.js'
import { isPureConversion } from './purity.js'

/** The code of a derived upgrade that leaves some collections where they are. */
export interface InPlaceCode {
  readonly layout: ConversionLayout
  readonly types: OldAndNew<CollectionTypes>
  /** The conversion of each collection in `layout.converted`. */
  readonly conversions: ReadonlyMap<string, CollectionConversion>
  /** For each new index whose rows an old index already has, the id of that old index. */
  readonly sharedIndexIds: ReadonlyMap<string, string>
  /** The new collections that have a way back. A rollback converts the rebuilt ones among them while calls wait. */
  readonly reversible: readonly string[]
  readonly derivation: DerivedUpgradeMetadata
}

/**
 * Returns `undefined` unless the upgrade's transform is derived, and leaves at least one collection where it is.
 * @param recorded the layout of a conversion that has begun. It stays, even if this release of Instar would choose another
 */
export function compileInPlaceCode(
  upgrade: Partial<UpgradeDefinition>,
  recorded?: ConversionLayout
): InPlaceCode | undefined {
  const { derivation, oldCollections, to } = upgrade
  const { collections: pairs = [], compileStored, declared } = derivation ?? {}
  if (derivation === undefined || compileStored === undefined) return undefined
  const types = { old: compileCollections(oldCollections), new: compileCollections(to?.collections) }
  const compiled = pairs.map((pair): CompiledPair => ({
    ...pair,
    types: { old: types.old.get(pair.old), new: types.new.get(pair.new) } as OldAndNew<CollectionType>,
    keys: compileStored(pair.key),
    values: compileStored(pair.value)
  }))
  const layout = recorded ?? chooseLayout(compiled, derivation, types)
  const staying = compiled.filter(each => !layout.rebuilt.includes(each.new))
  if (staying.length === 0) return undefined
  const converted = staying.filter(each => layout.converted.includes(each.new))
  const conversions = new Map(
    converted.map(each => [each.new, new CollectionConversion(each.types, each.value, each.values)])
  )
  const reversible = [...types.new.keys()].filter(
    name => pairs.some(each => each.new === name) || declared?.collections?.[name]?.down !== undefined
  )
  return {
    layout,
    types,
    conversions,
    sharedIndexIds: new Map(staying.flatMap(listSharedIndexIds)),
    reversible,
    derivation
  }
}

interface CompiledPair extends CollectionPair {
  readonly types: OldAndNew<CollectionType>
  readonly keys: ConverterPair
  readonly values: ConverterPair
}

function chooseLayout(
  pairs: readonly CompiledPair[],
  derivation: DerivedUpgradeMetadata,
  types: OldAndNew<CollectionTypes>
): ConversionLayout {
  const handWritten = Object.values(derivation.declared?.collections ?? {}).flatMap(({ renamed: _, ...functions }) =>
    Object.values(functions).map(String)
  )
  // A hand-written function declares a collection by naming it. The peer refuses its writes to any other.
  const isNamedByHand = (name: string): boolean => handWritten.some(code => new RegExp(`\\b${name}\\b`).test(code))
  const staying = pairs.filter(each => !isNamedByHand(each.new) && canStay(each))
  const kept = staying.filter(areSameCollections).map(each => each.new)
  const converted = staying.map(each => each.new).filter(name => !kept.includes(name))
  const rebuilt = [...new Set([...types.old.keys(), ...types.new.keys()])].filter(
    name => !staying.some(each => each.new === name)
  )
  return { kept, converted, rebuilt, rebuildsUntyped: changesUntypedData(derivation, types) }
}

/** Whether each entry keeps its key, and its new form depends on nothing but its old form. */
function canStay(pair: CompiledPair): boolean {
  const { old, new: next, types, keys, value } = pair
  const hasSameKeys = old === next && isIdentity(keys) && types.old.hasTextKeys === types.new.hasTextKeys
  const [before, after] = [types.old.defaults.computedFields, types.new.defaults.computedFields]
  // Without such an index, the new version could store entries for which the old form has no room.
  const keepsUniqueIndexes = listExcess(listUniqueWidths(types.old), listUniqueWidths(types.new)).length === 0
  if (!hasSameKeys || listExcess(after, before).length > 0 || !keepsUniqueIndexes) return false
  // Entries that keep their bytes are not normalised again, so no code of the author runs for them.
  return (isIdentity(pair.values) && hasSameDefaults(value)) || isPureConversion(value)
}

/** Lists the new indexes whose rows an old index already has, each with the id of that old index. */
function listSharedIndexIds({ types, value, values }: CompiledPair): Array<[id: string, oldId: string]> {
  return types.new.indexes.flatMap(index => {
    const old = findIndexWithSameRows(index, types.old, isIdentity(values) ? undefined : value)
    return old === undefined ? [] : [[computeIndexId(index), computeIndexId(old)]]
  })
}

/** Lists the number of fields of each unique index. A conversion can rename or compute those fields. */
function listUniqueWidths({ indexes }: CollectionType): number[] {
  return indexes.filter(each => each.isUnique).map(each => each.fields.length)
}

/** Lists the items that occur more often in `some` than in `others`. */
export function listExcess<T>(some: readonly T[], others: readonly T[]): T[] {
  const count = (list: readonly T[], item: T): number => list.filter(each => each === item).length
  return [...new Set(some)].filter(item => count(some, item) > count(others, item))
}

/** Whether both versions accept and read the same entries, and have the same indexes. Rules in code are equal only in the same validator. */
function areSameCollections({ key, value, values, types: { old, new: next } }: CompiledPair): boolean {
  if (!isIdentity(values) || !hasSameDefaults(value) || hasNewNormalisation(value)) return false
  const listIds = ({ indexes }: CollectionType): string[] => indexes.map(computeIndexId).sort()
  const hasSameTypes = old.hasHiddenRules
    ? [key, value].every(each => isSameValidator(each.old, each.new))
    : old.computeFingerprint() === next.computeFingerprint()
  return hasSameTypes && isSameJson(listIds(old), listIds(next))
}

/** Whether the upgrade converts or drops data outside collections, or lets a new collection adopt such data. */
function changesUntypedData(derivation: DerivedUpgradeMetadata, types: OldAndNew<CollectionTypes>): boolean {
  const { stored, findStored, findUncoveredName, declared } = derivation
  const isConverted = (name: string): boolean => !isIdentity(findStored({ sublevel: [], key: name }) as ConverterPair)
  const isAdopted = (name: string): boolean =>
    !types.old.has(name) && findUncoveredName?.({ sublevel: [name], key: '' } as unknown as MappedEntry) === undefined
  return (
    stored.some(isConverted) ||
    (declared?.drops ?? []).some(name => !types.old.has(name)) ||
    [...types.new.keys()].some(isAdopted)
  )
}

/** Each bundle has its own copy of the converter that changes nothing. No other converter serves both directions. */
function isIdentity({ up, down }: ConverterPair): boolean {
  return up === down
}

/**
 * Finds the old index that certainly has the rows of a new index, for example because its field is only renamed.
 * @param link the types of the values. Undefined if their conversion changes nothing
 */
function findIndexWithSameRows(
  index: IndexDefinition,
  old: CollectionType,
  link: ShapeLink | undefined
): IndexDefinition | undefined {
  const fields = index.fields.map(path => (link === undefined ? path : (traceToOldPath(link, path) ?? [])))
  return old.indexes.find(each => each.isUnique === index.isUnique && isSameJson(each.fields, fields))
}

/** Returns the old path whose values the conversion moves to this new path as they are. Returns `undefined` if it may change them. */
function traceToOldPath(link: ShapeLink | undefined, path: readonly PathStep[]): readonly PathStep[] | undefined {
  if (link === undefined) return undefined
  if (keepsValues(link)) return path
  const [[step, ...rest], object] = [path, skipOptional(link)]
  if (step === undefined || object === undefined || findObjectShapesConvertedByField(object) === undefined)
    return undefined
  const part = object.parts.find(each => each.field?.new === step.key)
  if (part?.field === undefined || mayComputeValues(object)) return undefined
  const isItem = step.isList === true && !keepsValues(part.link)
  const inner = isItem ? skipOptional(part.link)?.parts.find(each => each.role === 'rest')?.link : part.link
  const traced = traceToOldPath(inner, rest)
  return traced && [{ ...step, key: part.field.old }, ...traced]
}

function keepsValues(link: ShapeLink): boolean {
  return listLinksRecursively(link).every(
    each => each.change === undefined && !mayComputeValues(each) && each.notes.every(({ kind }) => kind === 'wider')
  )
}

/** Two normalisations, such as `trim` and `toLowerCase`, look the same. */
function mayComputeValues({ change, old, new: next }: ShapeLink): boolean {
  const isNormalised = next.rules?.includes(normalisationDescription) === true && !isSameValidator(old, next)
  return isNormalised || (change?.up ?? change?.down) !== undefined
}

/** Returns the link of the only option of a type that is not `null` or `undefined`. */
function skipOptional(link: ShapeLink): ShapeLink | undefined {
  if (link.change !== undefined || link.parts.every(each => each.role !== 'option')) return link
  const [only, ...others] = link.parts.filter(each => !isNullishShape(each.link.new))
  return others.length === 0 && link.notes.length === 0 ? only?.link : undefined
}
