// Derives the entry-by-entry transform and its reverse from the types in an upgrade's `stored` option.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { StoredTypes } from '../change.js'
import type { EntriesTransform } from '../entries.js'
import type { ReverseEntries } from '../reverse.js'
import type { ReadOnlyStateView } from '../state-view.js'
import type { MappedEntry, MappingWrites } from '../twin.js'
import { ConverterCompiler, identityConverter, type ConverterPair } from './converters.js'
import type { TopLevelTypePair } from './differences.js'
import {
  findObjectShapesConvertedByField,
  findTypeInUnion,
  isSameOrRefinedType,
  listLinksRecursively,
  type ShapeLink,
  type ShapeLinker
} from './link.js'
import { findUndeclaredLoss } from './losses.js'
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
  /** Validates a value with the old or the new type, and returns the first validation error. */
  validate(side: 'old' | 'new', value: unknown): Promise<string | undefined>
}

/** Returns the type of an entry, or `undefined` if `stored` does not name the entry. */
export type StoredTypeLookup = (entry: Pick<MappedEntry, 'sublevel' | 'key'>) => StoredType | undefined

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

/** Compiles the converters of the stored types, and returns a function that looks up the type of an entry. */
export function createStoredTypeLookup(roots: readonly TopLevelTypePair[], linker: ShapeLinker): StoredTypeLookup {
  const converters = new ConverterCompiler(linker, 'stored')
  const types = roots
    .toSorted((a, b) => b.name.length - a.name.length)
    .map(({ name, link }) => ({
      name,
      pattern: new RegExp(`^${name.replace(/\/$/, '').split('*').map(escapeRegExp).join('[^/]*')}(/|$)`),
      ...converters.compile(link),
      findLoss: (original: unknown, restored: unknown) => findUndeclaredLoss(link, original, restored),
      validate: async (side: 'old' | 'new', value: unknown) => validateAgainstShape(link[side], value)
    }))
  return entry => {
    const path = entryPath(entry)
    return types.find(each => each.pattern.test(path))
  }
}

/**
 * Checks the names in the `stored` option for misspellings, using a peer's real state. A name is suspect if it matches no entry. It counts
 * as misspelt if an entry with a similar name has a value of the declared type.
 *
 * @throws TypeError if a name is misspelt, so that the upgrade fails in its dry run
 */
export async function assertNoMisspeltStoredNames(
  names: readonly string[],
  findStored: StoredTypeLookup,
  state: ReadOnlyStateView
): Promise<void> {
  const unmatched = new Set(names)
  const suspects = new Map<string, string>()
  for await (const [key, text] of state.iterator<string, string>({ valueEncoding: 'utf8' })) {
    if (unmatched.size === 0) return
    const path = key.replace(/!([^!]+)!/gy, '$1/')
    const matched = findStored({ sublevel: [], key: path })
    if (matched !== undefined) unmatched.delete(matched.name)
    for (const name of matched === undefined ? unmatched : []) {
      if (
        suspects.has(name) ||
        name.slice(0, 3).toLowerCase() !== path.slice(0, Math.min(3, name.length)).toLowerCase()
      )
        continue
      const type = findStored({ sublevel: [], key: name }) as StoredType
      const value = tryOrUndefined((): unknown => JSON.parse(text))
      if (type.up !== identityConverter && (await type.validate('old', value)) === undefined) suspects.set(name, path)
    }
  }
  for (const [name, path] of suspects)
    if (unmatched.has(name))
      throw new TypeError(
        `\`stored.${name}\` matches no entry, but ${JSON.stringify(path)} has its type: correct the name, or name that entry too`
      )
}

/**
 * Returns the entry-by-entry transform for the stored types. The transform throws if `up` followed by `down` does not restore an entry. The
 * upgrade then fails in its dry run, before any data is lost.
 */
export function deriveEntriesTransform(findStored: StoredTypeLookup): EntriesTransform {
  return {
    startsEmpty: true,
    async entries(entry, { newState }) {
      const type = findStored(entry)
      if (type === undefined || type.up === identityConverter) return putEntry(newState, entry)
      try {
        const converted = await convertAndValidate(type, 'up', entry.value)
        const lost = type.findLoss(
          entry.value,
          JSON.parse(await convertAndValidate(type, 'down', JSON.parse(converted)))
        )
        if (lost !== undefined)
          throw new TypeError(
            `\`down\` does not restore value${lost} (correct the change, or declare this with \`loses\`)`
          )
        await putEntry(newState, entry, converted)
      } catch (cause) {
        const problem = await validateAgainstOldType(type, entry)
        const why =
          problem === undefined
            ? formatError(cause)
            : `it does not have the type of \`stored.${type.name}\` (${problem})`
        throw new TypeError(`the entry ${JSON.stringify(entryPath(entry))} cannot be converted: ${why}`, { cause })
      }
    }
  }
}

/** Returns the reverse transform. It never throws, because one entry must not block a rollback (R22). */
export function deriveReverseTransform(findStored: StoredTypeLookup): ReverseEntries {
  return {
    setsAside: true,
    async entries(entry, { oldState, aside }) {
      const type = findStored(entry)
      if (type === undefined || type.down === identityConverter) return putEntry(oldState, entry)
      const converted = tryOrUndefined(() => JSON.stringify(type.down(entry.value)))
      if (converted !== undefined) await putEntry(oldState, entry, converted)
      const isRecoverable = tryOrUndefined(() => {
        const [original, restored] = [entry.value, type.up(JSON.parse(converted ?? ''))]
        return (findPathOfLostValue(original, restored) ?? findPathOfLostValue(restored, original)) === undefined
      })
      if (isRecoverable !== true) await putEntry(aside, entry)
    }
  }
}

/** Describes the data that the upgrade and its reverse transform lose. `splitDeclaredLosses` in `@instar/core` parses this text. */
export function describeDataLostInRollback(roots: readonly TopLevelTypePair[]): string {
  const [lost, unknown] = [new Set<string>(), new Set<string>()]
  const [declared, dropped] = [new Set<string>(), new Set<string>()]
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
      if (change?.loses !== undefined) declared.add(change.loses)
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
async function convertAndValidate(type: StoredType, direction: 'up' | 'down', value: unknown): Promise<string> {
  const json = JSON.stringify(type[direction](value) ?? null)
  const problem = await type.validate(direction === 'up' ? 'new' : 'old', JSON.parse(json))
  if (problem !== undefined) throw new TypeError(`\`${direction}\` gives an invalid value (${problem})`)
  return json
}

async function validateAgainstOldType(type: StoredType, entry: MappedEntry): Promise<string | undefined> {
  const value = tryOrUndefined(() => entry.value)
  return value === undefined ? 'it is not JSON' : type.validate('old', value)
}

/** Writes an entry under its original key bytes. The value is `json` if given, and otherwise the entry's original value. */
function putEntry(state: MappingWrites, entry: MappedEntry, json?: string): Promise<void> {
  const { key, value } = entry.decode<Uint8Array>({ keyEncoding: 'view', valueEncoding: 'view' })
  // Build the sublevel prefix by hand, because `sublevel()` refuses some names that can occur here. For example, the plain key `!a b!c` is
  // parsed as the key `c` in a sublevel with the invalid name `a b`.
  const prefix = Array.from(entry.sublevel.map(name => `!${name}!`).join(''), each => each.charCodeAt(0))
  const valueEncoding = json === undefined ? 'view' : 'utf8'
  return state.put(Uint8Array.from([...prefix, ...key]), json ?? value, { keyEncoding: 'view', valueEncoding })
}

function entryPath({ sublevel, key }: Pick<MappedEntry, 'sublevel' | 'key'>): string {
  return [...sublevel, key].join('/')
}

function escapeRegExp(text: string): string {
  return text.replace(/[\\^$.+?()[\]{}|]/g, '\\$&')
}

function formatError(error: unknown): string {
  return error instanceof Error ? error.message : String(error)
}

function tryOrUndefined<T>(run: () => T): T | undefined {
  try {
    return run()
  } catch {
    // Ignore the error, because every caller handles an `undefined` result.
    return undefined
  }
}
