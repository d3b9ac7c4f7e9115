// Converts states in memory as a peer does. The upgrade's own transform and reverse transform compute the result. Before they convert an
// entry, this file runs the author's converters on it, because a finding must say which converter is at fault, and for which value.

import { messageOf } from '@instar/formats'
import {
  compileCollections,
  encodeStoredValue,
  findLossInStoredValue,
  formatFirstIssue,
  LazyStateEntry,
  type ByteKey,
  type CollectionType,
  type CollectionTypes
} from '@instar/simulator-runtime/internal'
import { isPlainObject, listNestedValues } from '../arguments/nested-values.js'
import { createViolationError } from '../violation.js'
import { areEqualValues, formatValueShort } from '../plain-values.js'
import { fitToCollections } from '../reference/fit-state.js'
import {
  createDropMatcher,
  decodeJsonValue,
  decodeStoredValue,
  findCollection,
  formatEntryKey,
  MemoryState,
  toDataName,
  toEntryKey,
  type StateViews,
  type StoredEntries
} from '../reference/memory-state.js'
import { ReferenceObject } from '../reference/reference-object.js'
import type { UpgradeSide } from '../reference/specification-runner.js'
import { assumeAdvice } from '../remedies.js'
import {
  collectionsOfVersion,
  toClassUnderTest,
  type DerivedUpgradeOrExtension,
  type VersionsUnderTest
} from '../versions.js'
import type { LookupSource } from '../reference/lookups.js'
import {
  convertAndValidate,
  convertUpAndBack,
  isRefusedBy,
  type ConverterDirection,
  type TypeConverters
} from './round-trip.js'

const unnamedEntriesMax = 5
const sides = { up: ['old', 'new'], down: ['new', 'old'] } as const
const noCollections = compileCollections(undefined)

type Entry = readonly [key: ByteKey, bytes: Buffer]
type Derivation = DerivedUpgradeOrExtension['derivation']
type CollectionPair = NonNullable<Derivation['collections']>[number]
type StoredType = NonNullable<ReturnType<Derivation['findStored']>>

interface ConvertedEntry {
  /** The entries that the conversion writes. */
  readonly written: StoredEntries
  /** The old entry after `up` and then `down`. Absent if it stays as it is, or if hand-written code converts it. */
  readonly restored?: Entry | undefined
  /** Whether a rollback can only set the entry aside. */
  readonly isRefused?: boolean
}

/** A state in the form of the other version. */
export interface ConvertedState {
  readonly entries: StoredEntries
  /** False if the old version cannot hold some entry, so that a rollback sets it aside. */
  readonly isComplete: boolean
}

/** The state that is converted. */
interface Input {
  readonly views: StateViews
  readonly source: LookupSource
}

/** Converts the states of one generated test as a derived upgrade or an extension does, and checks each converted entry. */
export class StateConverter {
  /** The names in the upgrade's `stored` option that have matched an entry. */
  readonly matchedNames = new Set<string>()
  /** True once `up` and then `down` have changed an old entry in a permitted way, for example by filling in an absent value. */
  hasAlteredEntry = false
  readonly #lineage: VersionsUnderTest
  readonly #step: DerivedUpgradeOrExtension
  /** The collections that the upgrade knows. It knows no old ones if its `from` is a contract. */
  readonly #types: Readonly<Record<UpgradeSide, CollectionTypes>>
  /**
   * Examples of entries that the author may have forgotten to list in the upgrade's `stored` option. These are unlisted entries that
   * contain an object. The map keeps one example per key prefix (sublevel).
   */
  readonly #unnamedEntries = new Map<string, string>()
  /** The conversions that depend on no other entry. Most entries stay the same from one step to the next. */
  readonly #cache = new Map<string, ConvertedEntry>()
  #lookups = 0

  constructor(lineage: VersionsUnderTest, step: DerivedUpgradeOrExtension) {
    this.#lineage = lineage
    this.#step = step
    this.#types = {
      old: compileCollections(step.upgrade?.oldCollections),
      new: collectionsOfVersion(lineage, step.version)
    }
  }

  /**
   * Converts all entries of a state. Like a rollback, `down` cuts or leaves out an entry that does not fit the old collections.
   * @throws ViolationError if an entry cannot be converted, or if `up` and then `down` do not restore an old entry
   */
  async convert(from: StoredEntries, direction: ConverterDirection): Promise<ConvertedState> {
    if (this.#step.derivation.hasOwnTransform) return { entries: from, isComplete: true }
    const [entries, owners] = [new Map<ByteKey, Buffer>(), new Map<ByteKey, ByteKey>()]
    let isComplete = true
    for (const [key, { written, isRefused }] of await this.#convertEntries(from, direction)) {
      const conflict = [...written.keys()].find(each => owners.has(each))
      if (conflict !== undefined && direction === 'up')
        throw this.#createConflictError([owners.get(conflict) as ByteKey, key, conflict])
      isComplete &&= conflict === undefined && isRefused !== true
      for (const [each, bytes] of conflict === undefined ? written : []) {
        entries.set(each, bytes)
        owners.set(each, key)
      }
    }
    if (direction === 'up') return { entries, isComplete }
    const fitted = fitToCollections(entries, collectionsOfVersion(this.#lineage, this.#step.version - 1))
    return { entries: fitted, isComplete: isComplete && fitted.size === entries.size }
  }

  /**
   * Returns an old state as old callers may find it after the upgrade: without the declared losses, and with the filled-in values. All
   * other data stays, whatever the transform does with it.
   * @throws ViolationError
   */
  async applyDeclaredLosses(old: StoredEntries): Promise<StoredEntries> {
    const entries = new Map<ByteKey, Buffer>()
    const isDropped = createDropMatcher(this.#step.upgrade?.drops)
    for (const [key, { written, restored }] of await this.#convertEntries(old, 'up')) {
      if (written.size > 0 || !isDropped(key)) entries.set(...(restored ?? [key, old.get(key) as Buffer]))
    }
    return entries
  }

  /** Describes the entries that the author may have forgotten to list in the upgrade's `stored` option. Returns `undefined` if there are none. */
  describeUnnamedEntries(): string | undefined {
    if (this.#unnamedEntries.size === 0) return undefined
    const { version, derivation } = this.#step
    const entries = [...this.#unnamedEntries.values()].slice(-unnamedEntriesMax).map(formatValueShort).join(', ')
    const unmatched = derivation.stored.filter(name => !this.matchedNames.has(name)).map(formatValueShort)
    const misspelt = unmatched.length === 0 ? '' : `, and no entry of this history matches its ${unmatched.join(', ')}`
    return `\`stored\` of version ${version} does not name ${entries}${misspelt}. Name each entry that holds a changed type`
  }

  async #convertEntries(from: StoredEntries, direction: ConverterDirection): Promise<Map<ByteKey, ConvertedEntry>> {
    const converted = new Map<ByteKey, ConvertedEntry>()
    let input: Input | undefined
    for (const entry of from) {
      const [key, bytes] = entry
      const id = `${direction} ${key.length} ${key}${bytes.toString('latin1')}`
      const known = this.#step.isExtension ? { written: new Map([entry]) } : this.#cache.get(id)
      const lookups = this.#lookups
      const result =
        known ?? (await this.#convertEntry(entry, direction, (input ??= this.#createInput(from, direction))))
      const isByHand = this.#step.derivation.declared?.collections?.[toDataName(key)]?.[direction] !== undefined
      if (known === undefined && lookups === this.#lookups && !isByHand) this.#cache.set(id, result)
      converted.set(key, result)
    }
    return converted
  }

  #createInput(entries: StoredEntries, direction: ConverterDirection): Input {
    const version = this.#step.version - Number(direction === 'up')
    const state = MemoryState.fromEntries(entries)
    const object = new ReferenceObject(toClassUnderTest(this.#lineage, version), version, state)
    const call: ReferenceObject['call'] = (...args) => {
      this.#lookups++
      return object.call(...args)
    }
    return { views: state.inspect(this.#types[sides[direction][0]]), source: { call } }
  }

  async #convertEntry(entry: Entry, direction: ConverterDirection, { views, source }: Input): Promise<ConvertedEntry> {
    const [[key, bytes], [from], { derivation }] = [entry, sides[direction], this.#step]
    const mapped = new LazyStateEntry(key, bytes)
    const name = findCollection(this.#types[from], key)?.type.name
    const pair = derivation.collections?.find(each => each[from] === name)
    // A new collection may have adopted a sublevel that `stored` names.
    const stored = (direction === 'up' ? name : pair) === undefined ? derivation.findStored(mapped) : undefined
    if (name === undefined && stored === undefined) {
      if (listNestedValues([decodeJsonValue(bytes)]).some(part => isPlainObject(part.value)))
        this.#unnamedEntries.set(mapped.sublevel[0] ?? formatEntryKey(key), formatEntryKey(key))
      // Do not stop at data that no option covers, because `uncovered-data.ts` reports all its names at once.
      if (direction === 'down' || derivation.findUncoveredName?.(mapped) !== undefined)
        return { written: new Map([entry]) }
    }
    const restored = pair
      ? await this.#checkTypedEntry(pair, entry, direction, source)
      : stored && (await this.#checkStoredEntry(stored, entry, direction, source))
    const written = await this.#runTransform(entry, direction, views)
    return { written, restored, isRefused: written.size === 0 && (pair ?? stored) !== undefined }
  }

  async #runTransform([key, bytes]: Entry, direction: ConverterDirection, input: StateViews): Promise<StoredEntries> {
    const { upgrade, version } = this.#step
    const transform = direction === 'up' ? upgrade?.entries?.entries : upgrade?.reverse?.entries?.entries
    if (transform === undefined) return new Map([[key, bytes]])
    const run = (output: StateViews) =>
      MemoryState.build(noCollections, ({ state: unused }) => {
        const [old, next] = direction === 'up' ? [input, output] : [output, input]
        const states = {
          oldState: old.state,
          newState: next.state,
          futureState: unused,
          pastState: unused,
          aside: unused
        }
        const collections = { oldCollections: old.collections, newCollections: next.collections }
        return transform(new LazyStateEntry(key, bytes), { ...states, ...collections })
      })
    try {
      const onMisfit = direction === 'down' ? () => undefined : undefined
      return (await MemoryState.build(this.#types[sides[direction][1]], run, { onMisfit })).entries()
    } catch (error) {
      throw createViolationError('transform', `in the upgrade to version ${version}, ${messageOf(error)}`, {
        actual: formatValueShort(decodeStoredValue(bytes))
      })
    }
  }

  /** Checks the converters on an entry of a collection. For `up`, returns the restored entry if it differs. */
  async #checkTypedEntry(
    pair: CollectionPair,
    [stored, bytes]: Entry,
    direction: ConverterDirection,
    source: LookupSource
  ): Promise<Entry | undefined> {
    const step = this.#step
    const types = { old: this.#types.old.get(pair.old), new: this.#types.new.get(pair.new) } as Record<
      UpgradeSide,
      CollectionType
    >
    const own = types[sides[direction][0]]
    const original = {
      key: own.decodeKey(findCollection(this.#types[sides[direction][0]], stored)?.key ?? ''),
      value: own.decodeValue(bytes)
    }
    const restored = { ...original }
    for (const part of ['key', 'value'] as const) {
      const converters = step.derivation.compileStored?.(pair[part])
      // If the type has not changed, `up` and `down` are the same function.
      if (converters === undefined || converters.up === converters.down) continue
      const type: TypeConverters = {
        ...converters,
        step,
        source,
        subject: `${part === 'key' ? 'the key of ' : ''}the entry ${formatValueShort(formatEntryKey(stored))}`,
        findLoss: (before, after) =>
          findLossInStoredValue(pair[part], before, after, () => (part === 'key' ? before : decodeJsonValue(bytes))),
        async validate(side, value) {
          // A rollback fits an invalid result of `down` to the old type, and sets the original aside.
          if (direction === 'down') return value
          const { issues } = await types[side].definition[part]['~standard'].validate(value)
          if (issues !== undefined) throw new Error(formatFirstIssue(issues))
          return part === 'key' ? value : types[side].decodeValue(encodeStoredValue(value))
        }
      }
      if (direction === 'up') restored[part] = (await convertUpAndBack(type, original[part])).restored
      else if (!(await isRefusedBy(type, 'down', original[part])))
        await convertAndValidate(type, 'down', original[part])
    }
    if (areEqualValues(original, restored)) return undefined
    this.hasAlteredEntry = true
    return [toEntryKey(own, restored.key), encodeStoredValue(restored.value)]
  }

  /** Checks the converters on an entry that `stored` names. For `up`, returns the restored entry if it differs. */
  async #checkStoredEntry(
    stored: StoredType,
    [key, bytes]: Entry,
    direction: ConverterDirection,
    source: LookupSource
  ): Promise<Entry | undefined> {
    const [step, value] = [this.#step, decodeJsonValue(bytes)]
    this.matchedNames.add(stored.name)
    if (stored.up === stored.down) return undefined
    const type: TypeConverters = {
      ...stored,
      step,
      source,
      subject: `the entry ${formatValueShort(formatEntryKey(key))}`,
      async validate(side, converted) {
        const asRead: unknown = JSON.parse(JSON.stringify(converted ?? null))
        const problem = await stored.validate(side, asRead)
        if (problem !== undefined) throw new Error(problem)
        return asRead
      }
    }
    try {
      if (direction === 'down') {
        await convertAndValidate(type, 'down', value)
        return undefined
      }
      const { restored } = await convertUpAndBack(type, value)
      if (areEqualValues(value, restored)) return undefined
      this.hasAlteredEntry = true
      return [key, Buffer.from(JSON.stringify(restored))]
    } catch (error) {
      const [side] = sides[direction]
      const problem = await stored.validate(side, value)
      if (problem === undefined && direction === 'down' && (await isRefusedBy(type, 'down', value))) return undefined
      if (problem === undefined) throw error
      const text = `${type.subject} does not have the ${side} type of \`stored.${stored.name}\` in version ${step.version} (${problem})`
      throw createViolationError('converter', text, {
        actual: formatValueShort(value),
        remedy:
          'Give `stored` the type that the class stores there. If only some entries have that type, use a more specific name.'
      })
    }
  }

  #createConflictError(keys: readonly [first: ByteKey, second: ByteKey, written: ByteKey]): Error {
    const [first, second, written] = keys.map(key => formatValueShort(formatEntryKey(key)))
    const text = `the upgrade to version ${this.#step.version} converts both ${first} and ${second} to ${written}`
    return createViolationError('converter', text, {
      remedy: `Let \`up\` give each entry a key of its own. ${assumeAdvice}`
    })
  }
}
