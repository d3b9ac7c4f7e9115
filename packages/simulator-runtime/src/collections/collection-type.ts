// Interprets the collections that a class declares: checks the declaration, and encodes and validates entries.

import { isSameJson, messageOf, sha256Hex } from '@instar/formats'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { CollectionDefinition, CollectionDefinitions } from '../definition/collection.js'
import type { ReadEntry } from '../definition/define-class.js'
import { toCollectionContract } from '../definition/derive/collections.js'
import { serialiseContractTypes } from '../definition/derive/derive.js'
import { isCoercing } from '../definition/derive/shapes/defaults.js'
import { inspectValidator } from '../definition/derive/shapes/inspect.js'
import {
  customConditionDescription,
  formatShape,
  listShapesRecursively,
  listUnionOptions,
  normalisationDescription,
  type ValidatorShape
} from '../definition/derive/shapes/shape.js'
import { keepUndeclaredFields } from '../definition/derive/undeclared-fields.js'
import {
  findPathOfDifference,
  findPathOfLostValue,
  formatFirstIssue,
  validateNow
} from '../definition/derive/values.js'
import type { MappedEntry } from '../definition/twin.js'
import type { ByteKey } from '../state/write-layer.js'
import { compileIndex, isSortableShape } from './compile-index.js'
import { isForeign, TypeDefaults } from './defaults.js'
import { listRows, type IndexDefinition } from './indexes.js'
import { observeNormalisations } from './normalisations.js'
import { decodeOrderedKey, decodeText, encodeOrderedKey, encodeText } from './ordered-key.js'
import { decodeStoredValue, encodeStoredValue } from './stored-value.js'

/** The collections of one class, by name. */
export type CollectionTypes = ReadonlyMap<string, CollectionType>

const noCollections: CollectionTypes = new Map()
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
    const problem = type?.findProblem(...stored) ?? type?.describeMissingComputedDefault(decodeStoredValue(stored[1]))
    if (problem !== undefined) throw new TypeError(problem)
  }
}

/** Like {@link CollectionType.findInstability}, for a valid entry of any collection. Returns `undefined` for other data. */
export function findEntryInstability(types: CollectionTypes, entry: MappedEntry): string | undefined {
  const type = types.get(entry.sublevel[0] ?? '')
  const [, bytes] = type?.toStoredEntry(entry) ?? []
  return bytes && type?.findInstability(bytes)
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
  readonly defaults: TypeDefaults
  readonly #value: ValidatorShape
  /** Whether a part comes from a library that Instar cannot read. A read then runs that part's validator. */
  readonly #isForeign: boolean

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
    this.defaults = new TypeDefaults(value)
    this.#value = value
    this.#isForeign = parts.some(isForeign)
  }

  /** Returns a hash of the two types. It may also change with the release of Instar or of the validator's library. */
  computeFingerprint(): string {
    const types = serialiseContractTypes(toCollectionContract({ entry: this.definition }))
    return sha256Hex(JSON.stringify(types)).slice(0, 16)
  }

  /** Returns a hash for each normalising part of the value's type. */
  hashNormalisations(): string[] {
    return observeNormalisations(this.#value).map(String).sort()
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

  /** Validates an entry, and returns its value as `put` stores it. @throws TypeError */
  parseValue(key: unknown, value: unknown): unknown {
    return keepUndeclaredFields(this.#value, this.#validate(key, value), value)
  }

  /** Returns a value as `put` would store it. An invalid value stays as it is. */
  normaliseValue(value: unknown): unknown {
    const result = validateNow(this.definition.value, value)
    return result.issues === undefined ? keepUndeclaredFields(this.#value, result.value, value) : value
  }

  /** Decodes a value, and fills in the defaults that it lacks. The result shares no part with any other value. */
  decodeValue(bytes: Buffer): unknown {
    return this.defaults.fill(decodeStoredValue(bytes))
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

  /** Returns why a valid entry would change by itself under this type, or would get wrong rows in an index. Returns `undefined` if neither holds. */
  findInstability(bytes: Buffer): string | undefined {
    const stored = decodeStoredValue(bytes)
    const computed = this.describeMissingComputedDefault(stored)
    if (computed !== undefined) return computed
    const [read, rewritten] = [this.defaults.fill(stored), this.normaliseValue(stored)]
    const changed =
      findPathOfDifference(read, rewritten) ?? (this.#isForeign ? findPathOfLostValue(stored, read) : undefined)
    if (changed !== undefined)
      return `the validator would change value${changed}: convert the stored entries, as instar upgrade draft offers`
    const index =
      read === stored ? undefined : this.indexes.find(each => !hasSameRows(each, bytes, encodeStoredValue(read)))
    return (
      index &&
      `the index ${index.name} lacks a default of this entry: store the entries again, with an empty change of their type`
    )
  }

  /** Describes a field that a value lacks, and that each read would fill with another value. Returns `undefined` if there is none. */
  describeMissingComputedDefault(value: unknown): string | undefined {
    let field: string | undefined
    if (this.defaults.computedFields.length > 0) this.defaults.fill(value, missing => (field ??= missing))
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

function hasSameRows(index: IndexDefinition, ...values: readonly [Buffer, Buffer]): boolean {
  const [first, second] = values.map(bytes => listRows([{ ...index, prefix: '' }], '', bytes).map(each => each.row))
  return isSameJson(first, second)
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

function isText(shape: ValidatorShape): boolean {
  return 'name' in shape && (shape.name === 'string' || shape.name.startsWith('"'))
}
