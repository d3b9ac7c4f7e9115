// Pairs the collections of two classes, and derives the conversion of their entries. Collections upgrade like methods: a key is compared
// like a method's arguments, and a value like its result.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Contract } from '../../contract/contract.js'
import type { CollectionChange, CollectionChangeStates } from '../change.js'
import type { CollectionDefinitions } from '../collection.js'
import type { MappedEntry } from '../twin.js'
import { addFilledParts, omitUnstoredParts } from './backfill.js'
import { ConverterCompiler, identityConverter, type ConversionDirection, type ConverterPair } from './converters.js'
import {
  compareTopLevelTypes,
  type ContractDifference,
  type ContractTypeComparison,
  type TopLevelTypePair
} from './differences.js'
import { resolveNameInNewVersion, type OldAndNew, type ShapeLink, type ShapeLinker } from './link.js'
import { convertWithLookups, type QueryRunner } from './lookups.js'
import { findLossInStoredValue } from './losses.js'
import { inspectContract, type ContractShape } from './shapes/inspect.js'
import type { ValidatorShape } from './shapes/shape.js'
import { keepUndeclaredFields } from './undeclared-fields.js'
import { findPathOfDifference, findPathOfLostValue, formatFirstIssue, validateNow } from './values.js'

/** The author's options for the collections of a derived upgrade. */
export interface DerivedCollectionOptions {
  readonly collections?: Readonly<Record<string, CollectionChange>>
  /** The data that the upgrade removes on purpose. An old collection that is named here needs no successor. */
  readonly drops?: readonly string[]
}

/** A collection that both versions have, and that Instar converts by itself. */
export interface CollectionPair extends OldAndNew<string> {
  readonly key: ShapeLink
  readonly value: ShapeLink
}

/** Views collections as a contract, with one query from key to value for each. The tools that compare contracts then apply to them. */
export function toCollectionContract(definitions: CollectionDefinitions = {}): Contract {
  const methods = Object.entries(definitions).map(([name, { key, value }]) => [
    name,
    { kind: 'query', input: key, output: value }
  ])
  return { name: 'collections', methods: Object.fromEntries(methods) as Contract['methods'] }
}

/** Returns the shapes of the collections of two classes. */
export function inspectCollections(
  classes: OldAndNew<{ readonly collections?: CollectionDefinitions | undefined }>
): OldAndNew<ContractShape> {
  const inspect = (side: keyof typeof classes) => inspectContract(toCollectionContract(classes[side].collections))
  return { old: inspect('old'), new: inspect('new') }
}

/**
 * Pairs the collections of two versions, and compares their types. Skips a collection for which the author has written `up`.
 * @param shapes the result of {@link inspectCollections}
 */
export function pairCollections(
  shapes: OldAndNew<ContractShape>,
  linker: ShapeLinker,
  { collections = {}, drops = [] }: DerivedCollectionOptions = {}
): ContractTypeComparison & { readonly pairs: CollectionPair[] } {
  const renamed = Object.fromEntries(
    Object.entries(collections).flatMap(([name, each]) => (each.renamed === undefined ? [] : [[name, each.renamed]]))
  ) as Record<string, string>
  const [pairs, differences] = [new Array<CollectionPair>(), new Array<ContractDifference>()]
  const unpaired = new Map(Object.entries(shapes.new))
  for (const [name, old] of Object.entries(shapes.old)) {
    const newName = resolveNameInNewVersion(renamed, name) ?? ''
    const next = unpaired.get(newName)
    unpaired.delete(newName)
    if (collections[name]?.up !== undefined) continue
    if (next !== undefined)
      pairs.push({
        old: name,
        new: newName,
        key: linker.link(old.input, next.input),
        value: linker.link(old.output, next.output)
      })
    else if (!drops.includes(name)) {
      const stub = `collections: { ${name}: { renamed: '…' } }, or collections: { ${name}: { up: (key, value, states) => … } }, or drops: ['${name}']`
      differences.push({ path: `collections.${name}`, what: 'is gone', stub, isUncertain: false })
    }
  }
  const types = compareTopLevelTypes(listCollectionTypes(pairs), linker.changes)
  return {
    pairs,
    additions: [...[...unpaired.keys()].map(name => `the collection ${name}`), ...types.additions],
    differences: [...differences, ...types.differences]
  }
}

/** Lists the key and the value of each collection. */
export function listCollectionTypes(pairs: readonly CollectionPair[]): TopLevelTypePair[] {
  return pairs.flatMap(({ old: name, key, value }): TopLevelTypePair[] => [
    { name, link: key, role: 'stored', path: `collections.${name}(key)` },
    { name, link: value, role: 'stored', path: `collections.${name}` }
  ])
}

/** The views of a collection that the conversion uses. The host passes them in `oldCollections` and `newCollections`. */
type Views = Readonly<
  Record<string, { decode(entry: MappedEntry): [unknown, unknown]; put(key: unknown, value: unknown): Promise<void> }>
>

/** The collections of the two states between which an entry is converted. */
export interface ConvertedCollections {
  readonly oldCollections: object
  readonly newCollections: object
}

/**
 * What remains to be done with an entry after its conversion:
 *
 * - `copy`: its collection is unchanged, so its bytes stay as they are.
 * - `setAside`: the old version cannot hold all of it.
 */
type Remainder = 'nothing' | 'copy' | 'setAside'

/** Converts the entries of the collections that a derived upgrade knows. */
export class CollectionConverter {
  readonly #pairs: readonly CollectionPair[]
  readonly #byHand: NonNullable<DerivedCollectionOptions['collections']>
  readonly #converters: ConverterCompiler

  constructor(pairs: readonly CollectionPair[], linker: ShapeLinker, { collections = {} }: DerivedCollectionOptions) {
    this.#pairs = pairs
    this.#byHand = collections
    this.#converters = new ConverterCompiler(linker, 'stored')
  }

  /**
   * Converts an entry of an old collection. An entry of a dropped collection is left out.
   * @throws TypeError if a result is invalid, or if `down` does not restore the entry
   */
  async up(entry: MappedEntry, states: ConvertedCollections, runQuery: QueryRunner): Promise<Remainder> {
    const [name = ''] = entry.sublevel
    const pair = this.#pairs.find(each => each.old === name)
    if (pair !== undefined && this.#isUnchanged(pair)) return 'copy'
    const original = viewOf(states.oldCollections, name).decode(entry)
    if (pair === undefined) await this.#byHand[name]?.up?.(...original, this.#toStates(states))
    else {
      const converted = await convertWithLookups(() => this.#upAndVerify(pair, original, entry), runQuery)
      await viewOf(states.newCollections, pair.new).put(...converted)
    }
    return 'nothing'
  }

  /** Converts an entry of a new collection back. The host fits an invalid result to the old type. Rethrows the errors of converters. */
  async down(entry: MappedEntry, states: ConvertedCollections, runQuery: QueryRunner): Promise<Remainder> {
    const [name = ''] = entry.sublevel
    const pair = this.#pairs.find(each => each.new === name)
    if (pair !== undefined && this.#isUnchanged(pair)) return 'copy'
    const original = viewOf(states.newCollections, name).decode(entry)
    if (pair === undefined) {
      await this.#byHand[name]?.down?.(...original, this.#toStates(states))
      // Instar cannot know what a hand-written function drops.
      return 'setAside'
    }
    const converted = await convertWithLookups(() => this.#convert(pair, 'down', original), runQuery)
    await viewOf(states.oldCollections, pair.old).put(...converted)
    const restored = await convertWithLookups(() => this.#convertAndParse(pair, 'up', converted), runQuery)
    return findPathOfDifference(original, restored) === undefined ? 'nothing' : 'setAside'
  }

  /** Stores the values that `up` fills in, in the old entry itself. Returns whether readers see a change. */
  async backfill(entry: MappedEntry, oldCollections: object, runQuery: QueryRunner): Promise<boolean> {
    const pair = this.#pairs.find(each => each.old === entry.sublevel[0])
    if (pair === undefined || this.compile(pair.value).up === identityConverter) return false
    const view = viewOf(oldCollections, pair.old)
    const [key, value] = view.decode(entry)
    const roundTrip = () => this.#convertAndParse(pair, 'down', this.#convertAndParse(pair, 'up', [key, value]))
    const [, restored] = await convertWithLookups(roundTrip, runQuery)
    const filled = addFilledParts(omitUnstoredParts(value, entry.value), restored)
    if (findPathOfLostValue(filled, value) === undefined) return false
    await view.put(key, filled)
    return true
  }

  /** Whether a conversion leads to this collection of the new version, or from it. */
  coversNewCollection(name: string): boolean {
    return this.#pairs.some(each => each.new === name) || this.#byHand[name]?.down !== undefined
  }

  /** Returns the converters of the key or the value of a collection. */
  compile(link: ShapeLink): ConverterPair {
    return this.#converters.compile(link)
  }

  #isUnchanged(pair: CollectionPair): boolean {
    const links = [pair.key, pair.value]
    return pair.old === pair.new && links.every(link => this.#converters.compile(link).up === identityConverter)
  }

  #upAndVerify(pair: CollectionPair, original: Entry, entry: MappedEntry): Entry {
    return entryParts.map((part, i) =>
      convertAndVerify({ part, link: pair[part], ...this.compile(pair[part]) }, original[i], () =>
        part === 'key' ? original[i] : entry.value
      )
    ) as Entry
  }

  #convert(pair: CollectionPair, direction: ConversionDirection, [key, value]: Entry): Entry {
    const convert = (link: ShapeLink, part: unknown): unknown => this.#converters.compile(link)[direction](part)
    return [convert(pair.key, key), convert(pair.value, value)]
  }

  /** Returns the converted entry as the other version would read it. */
  #convertAndParse(pair: CollectionPair, direction: ConversionDirection, entry: Entry): Entry {
    return entryParts.map((part, i) =>
      convertAndParse({ part, link: pair[part], ...this.compile(pair[part]) }, direction, entry[i])
    ) as Entry
  }

  #toStates({ oldCollections, newCollections }: ConvertedCollections): CollectionChangeStates<never, never> {
    return { oldCollections, newCollections, convert: this.#converters.convert } as CollectionChangeStates<never, never>
  }
}

/** The converters of the key or the value of a collection. */
export interface EntryPartConverters extends ConverterPair {
  readonly part: 'key' | 'value'
  readonly link: ShapeLink
}

/**
 * Converts an old key or value, and returns it as the new version would read it.
 * @param readStored returns the original without the defaults that a read fills in
 * @throws TypeError if a result is invalid, or if `down` does not restore the stored parts of the original
 */
export function convertAndVerify(
  converters: EntryPartConverters,
  original: unknown,
  readStored: () => unknown
): unknown {
  const converted = convertAndParse(converters, 'up', original)
  const restored = convertAndParse(converters, 'down', converted)
  const lost = findLossInStoredValue(converters.link, original, restored, readStored)
  if (lost === undefined) return converted
  throw new TypeError(
    `\`down\` does not restore ${converters.part}${lost} (correct the change, or declare this with \`loses\`)`
  )
}

function convertAndParse(converters: EntryPartConverters, direction: ConversionDirection, given: unknown): unknown {
  const { part, link } = converters
  const converted = converters[direction](given)
  const shape = direction === 'up' ? link.new : link.old
  const result = validateNow(validatorOf(shape), converted)
  if (result.issues === undefined)
    return part === 'key' ? converted : keepUndeclaredFields(shape, result.value, converted)
  throw new TypeError(`\`${direction}\` gives an invalid ${part} (${formatFirstIssue(result.issues)})`)
}

type Entry = [key: unknown, value: unknown]
const entryParts = ['key', 'value'] as const

function viewOf(collections: object, name: string): Views[string] {
  return (collections as Views)[name] as Views[string]
}

function validatorOf(shape: ValidatorShape): StandardSchemaV1 {
  return shape.source?.validator as StandardSchemaV1
}
