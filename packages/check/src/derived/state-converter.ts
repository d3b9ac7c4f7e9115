import { LazyStateEntry, type ByteKey } from '@instar/simulator-runtime/internal'
import { isPlainObject, listNestedValues } from '../arguments/nested-values.js'
import { createViolationError } from '../violation.js'
import { areEqualValues, formatValueShort } from '../plain-values.js'
import { decodeStoredValue, formatEntryKey, type StoredEntries } from '../reference/memory-state.js'
import type { DerivedUpgradeOrExtension } from '../versions.js'
import {
  convertAndValidate,
  convertUpAndBack,
  isDisallowedBy,
  type ConverterDirection,
  type TypeConverters
} from './round-trip.js'

const unnamedEntriesMax = 5

/** Converts the states of one generated test as a derived upgrade does, and checks each converted entry. */
export class StateConverter {
  /** The names in the upgrade's `stored` option that have matched an entry. */
  readonly matchedNames = new Set<string>()
  /** True once `up` and then `down` have changed an old entry in a permitted way, for example by filling in an absent value. */
  hasAlteredEntry = false
  readonly #step: DerivedUpgradeOrExtension
  /**
   * Examples of entries that the author may have forgotten to list in the upgrade's `stored` option. These are unlisted entries that
   * contain an object. The map keeps one example per key prefix (sublevel).
   */
  readonly #unnamedEntries = new Map<string, string>()
  /** Caches the last conversion in each direction, because most entries stay the same from one step to the next. */
  readonly #last = new Map<ConverterDirection, { readonly from: StoredEntries; readonly to: StoredEntries }>()

  constructor(step: DerivedUpgradeOrExtension) {
    this.#step = step
  }

  /**
   * Converts all entries of a state. Leaves out an entry for which `down` throws `Disallowed`, because a rollback sets it aside.
   * @throws ViolationError if an entry cannot be converted, or if `up` and then `down` do not restore an old entry
   */
  async convert(from: StoredEntries, direction: ConverterDirection): Promise<StoredEntries> {
    if (this.#step.isExtension || this.#step.derivation.hasOwnTransform) return from
    const last = this.#last.get(direction)
    const to = new Map<ByteKey, Buffer>()
    for (const [key, bytes] of from) {
      const known = last?.from.get(key)?.equals(bytes) === true ? last.to.get(key) : undefined
      const converted = known ?? (await this.#convertEntry(key, bytes, direction))
      if (converted !== undefined) to.set(key, converted)
    }
    this.#last.set(direction, { from, to })
    return to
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

  async #convertEntry(key: ByteKey, bytes: Buffer, direction: ConverterDirection): Promise<Buffer | undefined> {
    const step = this.#step
    const [entry, name, value] = [new LazyStateEntry(key, bytes), formatEntryKey(key), decodeStoredValue(bytes)]
    const stored = step.derivation.findStored(entry)
    if (stored === undefined) {
      if (listNestedValues([value]).some(part => isPlainObject(part.value)))
        this.#unnamedEntries.set(entry.sublevel[0] ?? name, name)
      return bytes
    }
    this.matchedNames.add(stored.name)
    // If the type has not changed, `up` and `down` are the same function, and the entry needs no conversion.
    if (stored.up === stored.down) return bytes
    const type: TypeConverters = {
      ...stored,
      step,
      subject: `the entry ${formatValueShort(name)}`,
      async validate(side, converted) {
        const asRead: unknown = JSON.parse(JSON.stringify(converted ?? null))
        const problem = await stored.validate(side, asRead)
        if (problem !== undefined) throw new Error(problem)
        return asRead
      }
    }
    try {
      if (direction === 'down') return Buffer.from(JSON.stringify(await convertAndValidate(type, 'down', value)))
      const { converted, restored } = await convertUpAndBack(type, value)
      this.hasAlteredEntry ||= !areEqualValues(value, restored)
      return Buffer.from(JSON.stringify(converted))
    } catch (error) {
      const side = direction === 'up' ? 'old' : 'new'
      const problem = await stored.validate(side, value)
      if (problem === undefined && direction === 'down' && isDisallowedBy(stored.down, value)) return undefined
      if (problem === undefined) throw error
      const text = `${type.subject} does not have the ${side} type of \`stored.${stored.name}\` in version ${step.version} (${problem})`
      throw createViolationError('converter', text, {
        actual: formatValueShort(value),
        remedy:
          'Give `stored` the type that the class stores there. If only some entries have that type, use a more specific name.'
      })
    }
  }
}
