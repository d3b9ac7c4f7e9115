import type { CollectionType } from '../collections/collection-type.js'
import { encodeFittingPart } from '../collections/collection-view.js'
import { hasSameDefaults } from '../collections/defaults.js'
import { decodeStoredValue, encodeForNextReader, encodeStoredValue } from '../collections/stored-value.js'
import { convertAndVerify } from '../definition/derive/collections.js'
import type { ConverterPair } from '../definition/derive/converters.js'
import { listLinksRecursively, type OldAndNew, type ShapeLink } from '../definition/derive/link.js'
import { findPathOfDifference, formatFirstIssue, validateNow } from '../definition/derive/values.js'
import type { ByteKey } from '../state/write-layer.js'
import { createImpurityError, runPurely } from './purity.js'
import { findTimeZone, inTimeZone } from './time-zone.js'

/** As much of a new entry as the old version can hold. */
export interface OldForm {
  /** `null` if no valid part remains. */
  readonly bytes: Buffer | null
  /** Whether `up` restores the whole new entry. */
  readonly isLossless: boolean
}

/** Converts the stored values of one collection between their old and their new form. */
export class CollectionConversion {
  readonly types: OldAndNew<CollectionType>
  /** The time zone of this process, if the author's converters may depend on it. */
  readonly timeZone: string | undefined
  readonly #link: ShapeLink
  readonly #converters: ConverterPair
  readonly #hasAuthorCode: boolean
  /** Whether the types differ only in the values that they accept. */
  readonly #keepsBytes: boolean

  constructor(types: OldAndNew<CollectionType>, link: ShapeLink, converters: ConverterPair) {
    this.types = types
    this.#link = link
    this.#converters = converters
    this.#keepsBytes = converters.up === converters.down && hasSameDefaults(link)
    this.#hasAuthorCode = listLinksRecursively(link).some(({ change }) => (change?.up ?? change?.down) !== undefined)
    this.timeZone = this.#hasAuthorCode ? findTimeZone() : undefined
  }

  /** Returns a conversion that gives the results which this one gives in another time zone. */
  inTimeZone(zone: string | undefined): CollectionConversion {
    if (zone === undefined || (this.timeZone ?? zone) === zone) return this
    const { up, down } = this.#converters
    return new CollectionConversion(this.types, this.#link, { up: inTimeZone(zone, up), down: inTimeZone(zone, down) })
  }

  /**
   * Returns the new form of a value. It has the defaults of both versions, so a later default cannot change it. Nothing observes this
   * conversion, because {@link check} or {@link down} has observed that of each old form.
   */
  up(bytes: Buffer): Buffer {
    if (this.#keepsBytes) return bytes
    // The author's function may return a constant, which a reader must not be able to change.
    const encode = this.#hasAuthorCode || this.types.new.mayNormalise ? encodeStoredValue : encodeForNextReader
    return encode(this.#toNewForm(this.#converters.up(this.types.old.decodeValue(bytes))))
  }

  /** Returns the old form of a new value. Never throws. */
  down(key: ByteKey, bytes: Buffer): OldForm {
    const { old: type } = this.types
    let stored: Buffer | null = null
    try {
      const [decodedKey, value] = [type.decodeKey(key), decodeStoredValue(bytes)]
      // The author's function may change a part of its input, for example with `sort`.
      let old = this.#converters.down(this.#hasAuthorCode ? decodeStoredValue(bytes) : value)
      try {
        old = type.parseValue(decodedKey, old)
      } catch {
        return { bytes: encodeFittingPart({ type }, decodedKey, old) ?? null, isLossless: false }
      }
      stored = encodeStoredValue(old)
      // The old form may share a default with its validator, and the author's function must not get that.
      const given = this.#hasAuthorCode ? decodeStoredValue(stored) : old
      const restored = this.#keepsBytes ? old : this.#toNewForm(this.#observeUp(type.defaults.fill(given)))
      return { bytes: stored, isLossless: findPathOfDifference(value, restored) === undefined }
    } catch {
      // A converter has thrown, or is not pure. The caller keeps the new value as it is.
      return { bytes: stored, isLossless: false }
    }
  }

  /**
   * Checks an old entry before the switch.
   * @throws TypeError if its new form is invalid or can vary, or if `down` does not restore it
   */
  check(key: ByteKey, bytes: Buffer): void {
    const { old, new: next } = this.types
    if (this.#keepsBytes) return assertNoProblem(next.findProblem(key, bytes) ?? this.#findNewInstability(bytes))
    const { issues } = validateNow(next.definition.key, old.decodeKey(key))
    assertNoProblem(issues && `\`up\` gives an invalid key (${formatFirstIssue(issues)})`)
    const converters = { part: 'value', link: this.#link, ...this.#converters } as const
    const converted = convertAndVerify(converters, old.decodeValue(bytes), () => decodeStoredValue(bytes))
    if (!this.#hasAuthorCode && next.defaults.computedFields.length === 0) return
    const read = this.#toNewForm(this.#observeUp(old.decodeValue(bytes)))
    assertNoProblem(next.describeMissingComputedDefault(read))
    // No trap sees a counter.
    if (findPathOfDifference(converted, read) !== undefined) throw createImpurityError('gives another result each time')
  }

  #observeUp(old: unknown): unknown {
    return this.#hasAuthorCode ? runPurely(() => this.#converters.up(old)) : this.#converters.up(old)
  }

  /** Completes the result of `up`. A computed default stays absent, so a written value with such a field is stored in its new form too. */
  #toNewForm(converted: unknown): unknown {
    const { new: next } = this.types
    const missing: string[] = []
    const filled = next.defaults.fill(converted, field => missing.push(field))
    return next.mayNormalise && missing.length === 0 ? next.normaliseValue(filled) : filled
  }

  /** An entry that the old validator would change too is not the fault of the upgrade. */
  #findNewInstability(bytes: Buffer): string | undefined {
    const problem = this.types.new.findInstability(bytes)
    return problem !== undefined && this.types.old.findInstability(bytes) === undefined ? problem : undefined
  }
}

function assertNoProblem(problem: string | undefined): void {
  if (problem !== undefined) throw new TypeError(problem)
}
