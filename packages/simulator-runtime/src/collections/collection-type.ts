// Interprets the collections that a class declares: checks the declaration, and encodes and validates entries.

import { messageOf, sha256Hex } from '@instar/formats'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { CollectionDefinition, CollectionDefinitions, IndexInit } from '../definition/collection.js'
import type { ReadEntry } from '../definition/define-class.js'
import { toCollectionContract } from '../definition/derive/collections.js'
import { serialiseContractTypes } from '../definition/derive/derive.js'
import { findDefault, isCoercing } from '../definition/derive/shapes/defaults.js'
import { inspectValidator } from '../definition/derive/shapes/inspect.js'
import {
  customConditionDescription,
  formatShape,
  isNullishShape,
  listShapesRecursively,
  listUnionOptions,
  normalisationDescription,
  type ValidatorShape
} from '../definition/derive/shapes/shape.js'
import {
  formatFirstIssue,
  isObjectWithFields,
  keepUndeclaredFields,
  listDiscriminatorFields,
  validateNow
} from '../definition/derive/values.js'
import type { MappedEntry } from '../definition/twin.js'
import type { ByteKey } from '../state/write-layer.js'
import type { FieldDefault, IndexDefinition, PathStep } from './indexes.js'
import { decodeOrderedKey, decodeText, encodeOrderedKey, encodeText } from './ordered-key.js'
import { decodeStoredValue, encodeStoredValue } from './stored-value.js'

/** The collections of one class, by name. */
export type CollectionTypes = ReadonlyMap<string, CollectionType>

const noCollections: CollectionTypes = new Map()
/** Matches a time in the years 2020 to 2099, as ISO text, or as a number of seconds or milliseconds. */
const presentTime = /20[2-9]\d-\d\d-\d\d|(?<!\d)[1-4]\d{9}(\d{3})?(?!\d)/
const compiled = new WeakMap<CollectionDefinitions, CollectionTypes>()

/** Interprets the option `collections` of a class. @throws TypeError that names the first invalid collection */
export function compileCollections(definitions: CollectionDefinitions | undefined): CollectionTypes {
  if (definitions === undefined) return noCollections
  const types =
    compiled.get(definitions) ??
    new Map(Object.entries(definitions).map(([name, each]) => [name, new CollectionType(name, each)]))
  compiled.set(definitions, types)
  return types
}

/** Returns the fingerprint of each collection, by its name. */
export function computeFingerprints(types: CollectionTypes): Record<string, string> {
  return Object.fromEntries(Array.from(types, ([name, type]) => [name, type.computeFingerprint()]))
}

/** Returns the function that validates a stored entry: by its collection's types, or else by the author's `readEntry`. */
export function createEntryValidator(types: CollectionTypes, readEntry: ReadEntry | undefined): ReadEntry | undefined {
  if (types.size === 0) return readEntry
  return entry => {
    const type = types.get(entry.sublevel[0] ?? '')
    const stored = type?.toStoredEntry(entry)
    if (stored === undefined) return readEntry?.(entry)
    const problem = type?.findProblem(...stored) ?? type?.describeMissingComputedDefault(stored[1])
    if (problem !== undefined) throw new TypeError(problem)
  }
}

/** The types and the indexes of one collection. */
export class CollectionType {
  readonly name: string
  readonly definition: CollectionDefinition
  readonly indexes: readonly IndexDefinition[]
  /** Whether all keys are strings. They are then stored as plain text, like the keys of a sublevel. */
  readonly hasTextKeys: boolean
  /** Whether the types have rules that the fingerprint does not cover, such as `refine`. */
  readonly hasHiddenRules: boolean
  /** Whether validation can change a value, other than by filling in a default. */
  readonly mayNormalise: boolean
  /** Whether a stored value may lack a default. Only then does a read run the validator. */
  readonly #lacksDefault: (stored: unknown) => boolean
  /** The names of the fields whose default is a time or a random value. */
  readonly computedFields: readonly string[]

  constructor(name: string, definition: CollectionDefinition) {
    assertValidDefinition(name, definition)
    const [key, value] = [inspectValidator(definition.key), inspectValidator(definition.value)]
    const parts = listShapesRecursively(key, value)
    if (parts.some(each => each.transforms === true || isCoercing(each)))
      throw new TypeError(
        `the collection ${name} transforms or coerces its values, so it could not read them again: declare the type of the result instead`
      )
    assertValidKey(name, key)
    this.name = name
    this.definition = definition
    this.indexes = Object.entries(definition.indexes).map(([index, init]) => compileIndex(name, index, init, value))
    this.hasTextKeys = listUnionOptions(key).every(isText)
    this.hasHiddenRules = parts.some(each => isForeign(each) || each.rules?.includes(customConditionDescription))
    this.mayNormalise = parts.some(each => isForeign(each) || each.rules?.includes(normalisationDescription))
    this.#lacksDefault = createMissingDefaultCheck(value)
    this.computedFields = parts.flatMap(shape =>
      listFieldsWithDefault(shape).filter(key => findConstantDefault(shape, key) === undefined)
    )
  }

  /** Returns a hash of the two types. It may also change with the release of Instar or of the validator's library. */
  computeFingerprint(): string {
    const types = serialiseContractTypes(toCollectionContract({ entry: this.definition }))
    return sha256Hex(JSON.stringify(types)).slice(0, 16)
  }

  /** Encodes a key, or the beginning of a tuple. It does not run the validator. @throws TypeError */
  encodeKey(key: unknown): ByteKey {
    try {
      if (key === undefined || key === null) throw new TypeError(`it is ${key}`)
      return this.hasTextKeys ? encodeText(key) : encodeOrderedKey(key)
    } catch (cause) {
      throw new TypeError(`a key of the collection ${this.name} is invalid: ${messageOf(cause)}`, { cause })
    }
  }

  decodeKey(bytes: ByteKey): unknown {
    return this.hasTextKeys ? decodeText(bytes) : (decodeOrderedKey(bytes) ?? decodeText(bytes))
  }

  /** Validates an entry, and encodes its value with the defaults filled in. @throws TypeError with the path of the invalid part */
  encodeValue(key: unknown, value: unknown): Buffer {
    try {
      return encodeStoredValue(this.parseValue(key, value))
    } catch (cause) {
      throw new TypeError(`the collection ${this.name} refuses an entry: ${messageOf(cause)}`, { cause })
    }
  }

  /** Validates an entry, and returns its value as a read would. @throws TypeError */
  parseValue(key: unknown, value: unknown): unknown {
    return keepUndeclaredFields(this.#validate(key, value), value)
  }

  /** Decodes a value, and fills in the defaults that it lacks. An invalid value stays as it is, because a read must not fail. */
  decodeValue(bytes: Buffer): unknown {
    const stored = decodeStoredValue(bytes)
    if (!this.#lacksDefault(stored)) return stored
    const result = validateNow(this.definition.value, stored)
    return result.issues === undefined ? keepUndeclaredFields(result.value, stored) : stored
  }

  /** Returns why a stored entry does not have the collection's types, or `undefined` if it has them. */
  findProblem(key: ByteKey, bytes: Buffer): string | undefined {
    try {
      const decoded = this.decodeKey(key)
      this.#validate(decoded, decodeStoredValue(bytes))
      return this.encodeKey(decoded) === key ? undefined : 'the key has another encoding'
    } catch (error) {
      return error instanceof SyntaxError ? 'the value is not JSON' : messageOf(error)
    }
  }

  /** Describes a field that a valid entry lacks, and that each read would fill with another value. Returns `undefined` if there is none. */
  describeMissingComputedDefault(bytes: Buffer): string | undefined {
    if (this.computedFields.length === 0) return undefined
    const filled = listFilledFields(this.decodeValue(bytes), decodeStoredValue(bytes))
    const field = filled.find(each => this.computedFields.includes(each))
    return (
      field && `${field} is missing, and its default is a time or a random value: store it with \`added\` in a change`
    )
  }

  /** Returns the stored key and value of an entry that a transform has received, or `undefined` if it belongs to other data. */
  toStoredEntry(entry: MappedEntry): [key: ByteKey, value: Buffer] | undefined {
    const [first, ...others] = entry.sublevel
    if (first !== this.name) return undefined
    const { key, value } = entry.decode<Buffer, Buffer>({ keyEncoding: 'buffer', valueEncoding: 'buffer' })
    // A key that begins like `!a!` looks like a nested sublevel.
    return [others.map(each => `!${each}!`).join('') + key.toString('latin1'), value]
  }

  #validate(key: unknown, value: unknown): unknown {
    const { issues } = validateNow(this.definition.key, key)
    if (issues !== undefined) throw new TypeError(`its key: ${formatFirstIssue(issues)}`)
    const result = validateNow(this.definition.value, value)
    if (result.issues !== undefined) throw new TypeError(formatFirstIssue(result.issues))
    return result.value
  }
}

function assertValidDefinition(name: string, definition: Partial<CollectionDefinition> | undefined): void {
  if (!/^[A-Za-z][\w-]*$/.test(name))
    throw new TypeError(
      `a collection cannot have the name ${JSON.stringify(name)}: begin with a letter, and use only letters, digits, _ and -`
    )
  const isValidator = (given: StandardSchemaV1 | undefined): boolean => '~standard' in Object(given)
  if (definition?.instar !== 'collection' || ![definition.key, definition.value].every(isValidator))
    throw new TypeError(`\`collections.${name}\` must be the result of collection(Key, Value), with two validators`)
}

function assertValidKey(name: string, key: ValidatorShape): void {
  const isKey = (option: ValidatorShape): boolean =>
    option.kind === 'list'
      ? [...option.items, ...(option.rest ? [option.rest] : [])].every(isSortableShape)
      : isText(option) || ('name' in option && /^(number|-?[\d.]+)$/.test(option.name))
  // The type decides how a key is encoded, so it must be known.
  if (key.kind === 'opaque')
    throw new TypeError(`the key of the collection ${name} cannot be inspected, because ${key.reason}`)
  if (!listUnionOptions(key).every(isKey))
    throw new TypeError(
      `the key of the collection ${name} is ${formatShape(key)}: use a string, a number, or a tuple of simple values`
    )
}

function compileIndex(collection: string, name: string, init: IndexInit, value: ValidatorShape): IndexDefinition {
  const refuse = (problem: string): never => {
    throw new TypeError(`the index ${name} of the collection ${collection} ${problem}`)
  }
  const {
    fields: paths,
    unique,
    ...others
  } = 'fields' in Object(init)
    ? (init as Extract<IndexInit, { fields: unknown }>)
    : { fields: init as readonly string[] }
  if (
    !Array.isArray(paths) ||
    paths.length === 0 ||
    paths.some(each => typeof each !== 'string') ||
    Object.keys(others).length > 0
  )
    refuse("must be a list of field paths, or { fields: ['email'], unique: true }")
  const fields = paths.map((path: string) => compilePath(path, value, refuse))
  if (fields.filter(path => path.some(step => step.isList)).length > 1)
    refuse('has several fields in lists: use one index for each')
  return { collection, name, isUnique: unique === true, fields }
}

/** Follows a path through a type. In a union, one option with the field is enough. */
function compilePath(path: string, value: ValidatorShape, refuse: (problem: string) => never): PathStep[] {
  const isUnknown = (shape: ValidatorShape): boolean => shape.kind === 'any' || shape.kind === 'opaque'
  let shapes = listUnionOptions(value)
  const steps = path.split('.').map((text): PathStep => {
    const [key, isList] = [text.replace(/\[\]$/, ''), text.endsWith('[]')]
    const objects = shapes.filter(each => each.kind === 'object')
    const fields = objects.flatMap(each => (Object.hasOwn(each.fields, key) ? each.fields[key] : each.rest) ?? [])
    const known = [...new Set(objects.flatMap(each => Object.keys(each.fields)))]
    shapes = [...fields.flatMap(listUnionOptions), ...shapes.filter(isUnknown)]
    if (shapes.length === 0)
      refuse(
        `names ${path}, but there is no field ${key}${known.length === 0 ? '' : `: use one of ${known.join(', ')}`}`
      )
    if (isList) shapes = shapes.flatMap(each => (isUnknown(each) ? each : listItemShapes(each)))
    if (shapes.length === 0) refuse(`names ${path}, but ${key} is no list: remove the []`)
    const defaults = listFieldDefaults(objects, key)
    return { key, ...(isList && { isList }), ...(defaults.length > 0 && { defaults }) }
  })
  const unsortable = shapes.find(each => !isSortableShape(each))
  if (unsortable !== undefined)
    refuse(
      unsortable.kind === 'list'
        ? `names ${path}, which is a list: write ${path}[] to index its items`
        : `names ${path}, which is an object: name one of its fields`
    )
  return steps
}

/** Lists the default of a field in each option of a union, because an entry of another option must not get it. */
function listFieldDefaults(options: readonly ValidatorShape[], key: string): FieldDefault[] {
  return options.flatMap(option => {
    const json = findConstantDefault(option, key)
    const tags = options.length === 1 ? [] : listDiscriminatorFields(option).filter(([name]) => name !== key)
    return json === undefined ? [] : { tags: tags.map(([name, tag]) => [name, tag.name] as const), json }
  })
}

/**
 * Returns the default of a field as stored JSON. The current time or a random value is left out, because it is another one at each start,
 * and the index would be built again.
 */
function findConstantDefault(object: ValidatorShape, key: string): string | undefined {
  const [first, second] = [findDefault(object, key), findDefault(object, key)]
  if (first === undefined || second === undefined) return undefined
  const json = encodeStoredValue(first).toString()
  // A function would have created two dates.
  if (first instanceof Date && first === second) return json
  return json === encodeStoredValue(second).toString() && !presentTime.test(json) ? json : undefined
}

function listItemShapes(shape: ValidatorShape): ValidatorShape[] {
  return shape.kind === 'list' ? [...shape.items, ...(shape.rest ? [shape.rest] : [])].flatMap(listUnionOptions) : []
}

function isSortableShape(shape: ValidatorShape): boolean {
  return listUnionOptions(shape).every(each => isNullishShape(each) || (each.kind !== 'object' && each.kind !== 'list'))
}

function isText(shape: ValidatorShape): boolean {
  return 'name' in shape && (shape.name === 'string' || shape.name.startsWith('"'))
}

/** Whether a validator hides its structure, and may do anything. `json<T>()` hides it too, but accepts every value as it is. */
function isForeign({ kind, source }: ValidatorShape): boolean {
  return kind === 'opaque' && source?.validator['~standard'].vendor !== 'instar'
}

function listFieldsWithDefault(shape: ValidatorShape): string[] {
  return shape.kind === 'object' ? Object.keys(shape.fields).filter(key => findDefault(shape, key) !== undefined) : []
}

/** Lists the names of the fields, at any depth, that a read has added to a stored value. */
function listFilledFields(read: unknown, stored: unknown): string[] {
  if (Array.isArray(read) && Array.isArray(stored)) return read.flatMap((item, i) => listFilledFields(item, stored[i]))
  if (!isObjectWithFields(read) || !isObjectWithFields(stored)) return []
  return Object.entries(read).flatMap(([key, field]) =>
    stored[key] === undefined && field !== undefined ? key : listFilledFields(field, stored[key])
  )
}

/** Returns a function that finds out whether a value lacks a field with a default. It visits only the parts of the type that have defaults. */
function createMissingDefaultCheck(root: ValidatorShape): (value: unknown) => boolean {
  const defaults = new Map(listShapesRecursively(root).map(shape => [shape, listFieldsWithDefault(shape)]))
  const isAffected = (shape: ValidatorShape): boolean =>
    listShapesRecursively(shape).some(part => isForeign(part) || defaults.get(part)?.length)
  const affected = new Set([...defaults.keys()].filter(isAffected))
  return value => lacks(root, value)

  function lacks(shape: ValidatorShape | undefined, value: unknown): boolean {
    if (shape === undefined || !affected.has(shape)) return false
    if (shape.kind === 'union') return shape.options.some(option => lacks(option, value))
    if (shape.kind === 'list')
      return Array.isArray(value) && value.some((item, i) => lacks(shape.items[i] ?? shape.rest, item))
    if (shape.kind !== 'object') return true
    if (!isObjectWithFields(value)) return false
    if (defaults.get(shape)?.some(key => value[key] === undefined) === true) return true
    for (const key in value)
      if (
        typeof value[key] === 'object' &&
        lacks(Object.hasOwn(shape.fields, key) ? shape.fields[key] : shape.rest, value[key])
      )
        return true
    return false
  }
}
