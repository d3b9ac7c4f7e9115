// Converts the untyped entries whose types an upgrade names in its `stored` option.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { StoredTypes } from '../change.js'
import type { MappedEntry } from '../twin.js'
import { ConverterCompiler, identityConverter, type ConverterPair } from './converters.js'
import { createNameLookup, normaliseName, type EntryPlace } from './data-names.js'
import type { TopLevelTypePair } from './differences.js'
import {
  findObjectShapesConvertedByField,
  findTypeInUnion,
  isSameOrRefinedType,
  listLinksRecursively,
  type ShapeLink,
  type ShapeLinker
} from './link.js'
import { fitValue } from './fit.js'
import { convertWithLookups, type QueryRunner } from './lookups.js'
import { describeDeclaredLosses, findUndeclaredLoss } from './losses.js'
import { isProvablyReversible } from './reversible.js'
import { inspectValidator } from './shapes/inspect.js'
import { listShapesRecursively, mapNestedShapes, sharesFieldValidators, type ValidatorShape } from './shapes/shape.js'
import { findPathOfLostValue, validateAgainstShape } from './values.js'

/** The converters for the entries that match one name in the `stored` option. */
interface StoredType extends ConverterPair {
  readonly name: string
  /**
   * Compares an old value with the result of applying `up` and then `down` to it. Returns the path of the first part that differs. Losses
   * that the author has declared are ignored.
   */
  findLoss(original: unknown, restored: unknown): string | undefined
  /** Returns the largest part of a value that the old type accepts, or `undefined`. */
  fitToOldType(value: unknown): unknown
  /** Validates a value with the old or the new type, and returns the first validation error. */
  validate(side: 'old' | 'new', value: unknown): Promise<string | undefined>
}

/** Returns the type of an entry, or `undefined` if its most specific name is not in `stored`. */
export type StoredTypeLookup = (entry: EntryPlace) => StoredType | undefined

/**
 * Pairs the old type of each entry in the `stored` option with its new type.
 *
 * @param known the type pairs already found in the contracts, from which the new type is inferred
 * @throws TypeError if the new type cannot be inferred. The author must then name both types
 */
export function linkStoredTypes(
  stored: StoredTypes,
  linker: ShapeLinker,
  known: readonly ShapeLink[]
): TopLevelTypePair[] {
  return Object.entries(stored).map(([name, types]) => {
    const [old, next] = ([types].flat() as StandardSchemaV1[]).map(inspectValidator) as [
      ValidatorShape,
      ValidatorShape?
    ]
    const refuse = (cause: string): never => {
      throw new TypeError(
        `the new type of \`stored.${name}\` is not certain, because ${cause}: name both types, as in stored: { '${name}': [Old, New] }`
      )
    }
    return { name, role: 'stored', link: linker.link(old, next ?? inferNewShape(old, linker, known, refuse)) }
  })
}

/** Infers the new shape of a stored type, by replacing each type nested in it with its counterpart in the new version. */
function inferNewShape(
  root: ValidatorShape,
  linker: ShapeLinker,
  known: readonly ShapeLink[],
  refuse: (cause: string) => never
): ValidatorShape {
  const { changes } = linker
  const inferred = new Map<ValidatorShape, ValidatorShape>()

  function listSuccessors(shape: ValidatorShape): ValidatorShape[] {
    const changed = changes.filter(each => isSameOrRefinedType(shape, each.old)).map(each => each.new)
    // Infer the new type from the contracts only if the old type is an object. A simple type such as `z.string()` is reused in unrelated
    // places, so its new type in a contract says nothing about a stored value.
    if (changed.length === 0 && shape.kind !== 'object') return []
    const linked = known.filter(each => each.old === shape).map(each => each.change?.new ?? each.new)
    return [...new Set([...changed, ...linked])]
  }

  function infer(shape: ValidatorShape): ValidatorShape {
    const [successor = inferred.get(shape), ...others] = listSuccessors(shape)
    if (others.length > 0) refuse('one old type in it has become several new ones')
    if (successor !== undefined) return successor
    if (shape.kind === 'opaque') refuse(`it cannot be inspected (${shape.reason})`)
    const base = changes.find(each => resemblesChangedType(shape, linker.link(each.old, each.new)))
    if (base !== undefined) refuse(`a type in it resembles the old type of ${base.name}, but is another validator`)
    const copy = {} as ValidatorShape
    inferred.set(shape, copy)
    Object.assign(copy, mapNestedShapes(shape, infer))
    // If no nested type changes, use the original shape, because the copy has no validator.
    if (listShapesRecursively(shape).every(each => listSuccessors(each).every(next => next === each)))
      inferred.set(shape, shape)
    return inferred.get(shape) as ValidatorShape
  }

  if (root.source?.validator['~standard'].vendor !== 'arktype') return infer(root)
  const isChanged = (shape: ValidatorShape): boolean =>
    changes.some(each => findTypeInUnion(shape, each.old)) || listSuccessors(shape).some(next => next !== shape)
  return listShapesRecursively(root).some(isChanged)
    ? refuse('arktype makes one type of all types with the same shape')
    : root
}

/**
 * Whether an object type looks like a copy or a variant of a type that has a `change(…)`. That `change(…)` does not apply to a copy,
 * although the author may expect it to.
 */
function resemblesChangedType(shape: ValidatorShape, link: ShapeLink): boolean {
  const objects = findObjectShapesConvertedByField(link)
  if (objects === undefined || shape.kind !== 'object') return false
  const isGone = (key: string): boolean => key in objects.old.fields && !(key in objects.new.fields)
  return (
    Object.keys(shape.fields).some(isGone) ||
    sharesFieldValidators(shape, objects.old) ||
    sharesFieldValidators(shape, objects.new)
  )
}

/** The names in the options `unchanged` and `drops`. */
type UntypedNames = Readonly<Record<'unchanged' | 'drops', readonly string[]>>

/** Says what the options of an upgrade do with an entry outside collections. At most one of the three applies to an entry. */
export interface UntypedDataRules {
  readonly findStored: StoredTypeLookup
  readonly isUnchanged: (entry: EntryPlace) => boolean
  readonly isDropped: (entry: EntryPlace) => boolean
}

/** Compiles the converters of the stored types. The most specific name of all three options applies. Among equal names, the data stays. */
export function createUntypedDataRules(
  roots: readonly TopLevelTypePair[],
  linker: ShapeLinker,
  { unchanged, drops }: UntypedNames
): UntypedDataRules {
  const converters = new ConverterCompiler(linker, 'stored')
  const types = roots.map(({ name, link }): StoredType => ({
    name: normaliseName(name),
    ...converters.compile(link),
    fitToOldType: value => link.old.source && fitValue(link.old.source.validator, value),
    findLoss: (original, restored) => findUndeclaredLoss(link, original, restored),
    validate: async (side, value) => validateAgainstShape(link[side], value)
  }))
  const find = createNameLookup<{ name: string; option: keyof UntypedNames | 'stored'; type?: StoredType }>([
    ...types.map(type => ({ name: type.name, option: 'stored' as const, type })),
    ...unchanged.map(name => ({ name, option: 'unchanged' as const })),
    ...drops.map(name => ({ name, option: 'drops' as const }))
  ])
  return {
    findStored: entry => find(entry)?.type,
    isUnchanged: entry => find(entry)?.option === 'unchanged',
    isDropped: entry => find(entry)?.option === 'drops'
  }
}

/**
 * Returns the new value of an entry as JSON, or `undefined` if its bytes stay as they are.
 * @throws TypeError if a result is invalid, or if `up` followed by `down` does not restore the entry
 */
export async function convertStoredEntry(
  type: StoredType,
  entry: MappedEntry,
  runQuery: QueryRunner
): Promise<string | undefined> {
  if (type.up === identityConverter) return undefined
  try {
    const converted = await convertAndValidate(type, 'up', entry.value, runQuery)
    const restored = await convertAndValidate(type, 'down', JSON.parse(converted), runQuery)
    const lost = type.findLoss(entry.value, JSON.parse(restored))
    if (lost === undefined) return converted
    throw new TypeError(`\`down\` does not restore value${lost} (correct the change, or declare this with \`loses\`)`)
  } catch (cause) {
    const problem = await validateAgainstOldType(type, entry)
    if (problem === undefined) throw cause
    throw new TypeError(`it does not have the type of \`stored.${type.name}\` (${problem})`, { cause })
  }
}

/**
 * Converts an entry back, as far as the old type accepts it. Never throws. Returns `undefined` if its bytes stay as they are. The result
 * has no `json` if nothing fits.
 */
export async function revertStoredEntry(
  type: StoredType,
  entry: MappedEntry,
  runQuery: QueryRunner
): Promise<{ readonly json?: string; readonly isRecoverable: boolean } | undefined> {
  if (type.down === identityConverter) return undefined
  let json: string | undefined
  try {
    const converted: unknown = JSON.parse(
      JSON.stringify(await convertWithLookups(() => type.down(entry.value), runQuery))
    )
    const fitted = (await type.validate('old', converted)) === undefined ? converted : type.fitToOldType(converted)
    if (fitted === undefined) return { isRecoverable: false }
    json = JSON.stringify(fitted)
    const [original, restored] = [entry.value, await convertWithLookups(() => type.up(fitted), runQuery)]
    const lost = findPathOfLostValue(original, restored) ?? findPathOfLostValue(restored, original)
    return { json, isRecoverable: lost === undefined }
  } catch {
    // The caller sets the entry aside.
    return { ...(json !== undefined && { json }), isRecoverable: false }
  }
}

/** Describes the data that the upgrade and its reverse transform lose. `splitDeclaredLosses` in `@instar/formats` parses this text. */
export function describeDataLostInRollback(
  roots: readonly TopLevelTypePair[],
  collections: Readonly<Record<'added' | 'byHand' | 'dropped', readonly string[]>>
): string {
  const lost = new Set(collections.added.map(name => `the collection ${name}`))
  const unknown = new Set(collections.byHand.map(name => `any detail of ${name} that \`down\` drops`))
  const [declared, dropped] = [new Set<string>(), new Set(collections.dropped)]
  for (const { name, link: root } of roots)
    for (const link of listLinksRecursively(root)) {
      const { change, notes } = link
      const isReversible = isProvablyReversible(link)
      const optional = notes.flatMap(({ kind, field, step }) =>
        kind === 'added' && !isReversible ? (field?.new ?? `item ${step}`) : []
      )
      for (const field of [...Object.keys(change?.added ?? {}), ...optional]) lost.add(`${field} in ${name}`)
      if (change?.down !== undefined && !isReversible) unknown.add(`any detail of ${name} that \`down\` drops`)
      for (const field of Object.keys(change?.removed ?? {})) dropped.add(`${field} in ${name}`)
      for (const loss of change ? describeDeclaredLosses(change) : []) declared.add(loss)
    }
  const lists = [
    { names: [...lost, ...unknown], remark: 'the original entries are set aside' },
    { names: [...declared, ...dropped], remark: 'already lost in the upgrade' }
  ].filter(each => each.names.length > 0)
  // A descriptor has room for 300 characters. Cut a longer list between two names, if possible.
  const lengthMax = lists.length === 1 ? 260 : 110
  const cut = new RegExp(`^(?=.{${lengthMax + 1}})(.{1,${lengthMax}}(?=, )|.{${lengthMax}}).*$`, 's')
  const losses = lists.map(({ names, remark }) => `${names.join(', ').replace(cut, '$1…')} (${remark})`)
  return losses.join('; ') || 'nothing'
}

/**
 * Converts a value, and returns the result as JSON. The result is validated after a round trip through JSON, because the class will read it
 * in that form.
 */
async function convertAndValidate(
  type: StoredType,
  direction: 'up' | 'down',
  value: unknown,
  runQuery: QueryRunner
): Promise<string> {
  const json = JSON.stringify((await convertWithLookups(() => type[direction](value), runQuery)) ?? null)
  const problem = await type.validate(direction === 'up' ? 'new' : 'old', JSON.parse(json))
  if (problem !== undefined) throw new TypeError(`\`${direction}\` gives an invalid value (${problem})`)
  return json
}

async function validateAgainstOldType(type: StoredType, entry: MappedEntry): Promise<string | undefined> {
  const value = tryOrUndefined(() => entry.value)
  return value === undefined ? 'it is not JSON' : type.validate('old', value)
}

function tryOrUndefined<T>(run: () => T): T | undefined {
  try {
    return run()
  } catch {
    // Ignore the error, because every caller handles an `undefined` result.
    return undefined
  }
}
