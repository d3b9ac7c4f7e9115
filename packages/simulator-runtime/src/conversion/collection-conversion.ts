import type { CollectionType } from '../collections/collection-type.js'
import { encodeFittingPart } from '../collections/collection-view.js'
import { decodeStoredValue, encodeForNextReader, encodeStoredValue } from '../collections/stored-value.js'
import { convertAndVerify, type EntryPartConverters } from '../definition/derive/collections.js'
import type { ConverterPair, ValueConverter } from '../definition/derive/converters.js'
import { listLinksRecursively, type OldAndNew, type ShapeLink } from '../definition/derive/link.js'
import {
  findPathOfLostValue,
  formatFirstIssue,
  keepUndeclaredFields,
  validateNow
} from '../definition/derive/values.js'
import type { ByteKey } from '../state/write-layer.js'
import { createImpurityError, findTimeZone, inTimeZone, withoutClockAndRandom } from './purity.js'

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
  /** Reads use the plain `up`, because {@link check} or {@link down} has seen each old form under the guard. */
  readonly #up: ValueConverter
  readonly #guarded: EntryPartConverters
  readonly #hasAuthorCode: boolean
  /** Whether the types differ only in the values that they accept. */
  readonly #keepsBytes: boolean

  constructor(types: OldAndNew<CollectionType>, link: ShapeLink, { up, down }: ConverterPair) {
    this.types = types
    this.#up = up
    this.#keepsBytes = up === down
    this.#hasAuthorCode = listLinksRecursively(link).some(({ change }) => (change?.up ?? change?.down) !== undefined)
    const guard = (convert: ValueConverter) => (this.#hasAuthorCode ? withoutClockAndRandom(convert) : convert)
    this.#guarded = { part: 'value', link, up: guard(up), down: guard(down) }
    this.timeZone = this.#hasAuthorCode ? findTimeZone() : undefined
  }

  /** Returns a conversion that gives the results which this one gives in another time zone. */
  inTimeZone(zone: string | undefined): CollectionConversion {
    if (zone === undefined || (this.timeZone ?? zone) === zone) return this
    const { link, down } = this.#guarded
    return new CollectionConversion(this.types, link, { up: inTimeZone(zone, this.#up), down: inTimeZone(zone, down) })
  }

  /** Returns the new form of a value. It may lack defaults, which each read fills in. */
  up(bytes: Buffer): Buffer {
    if (this.#keepsBytes) return bytes
    const converted = this.#up(this.types.old.decodeValue(bytes))
    // The author's function may return a constant, which a reader must not be able to change.
    const encode = this.#hasAuthorCode ? encodeStoredValue : encodeForNextReader
    return encode(this.types.new.mayNormalise ? this.#normalise(converted) : converted)
  }

  /** Returns the old form of a new value. Never throws. */
  down(key: ByteKey, bytes: Buffer): OldForm {
    const { old: type } = this.types
    let stored: Buffer | null = null
    try {
      const [decodedKey, value] = [type.decodeKey(key), decodeStoredValue(bytes)]
      // The author's function may change a part of its input, for example with `sort`.
      let old = this.#guarded.down(this.#hasAuthorCode ? decodeStoredValue(bytes) : value)
      try {
        old = type.parseValue(decodedKey, old)
      } catch {
        return { bytes: encodeFittingPart({ type }, decodedKey, old) ?? null, isLossless: false }
      }
      stored = encodeStoredValue(old)
      const restored = this.#keepsBytes ? old : this.#guarded.up(old)
      // Most values need no validation to be equal.
      const isEqual = !this.types.new.mayNormalise && areEqual(value, restored)
      return { bytes: stored, isLossless: isEqual || areEqual(value, this.#normalise(restored)) }
    } catch {
      // A converter has thrown. The caller keeps the new value as it is.
      return { bytes: stored, isLossless: false }
    }
  }

  /**
   * Checks an old entry before the switch.
   * @throws TypeError if its new form is invalid or can vary, or if `down` does not restore it
   */
  check(key: ByteKey, bytes: Buffer): void {
    const { old, new: next } = this.types
    if (this.#keepsBytes)
      return assertNoProblem(next.findProblem(key, bytes) ?? next.describeMissingComputedDefault(bytes))
    const { issues } = validateNow(next.definition.key, old.decodeKey(key))
    assertNoProblem(issues && `\`up\` gives an invalid key (${formatFirstIssue(issues)})`)
    const converted = convertAndVerify(this.#guarded, old.decodeValue(bytes))
    if (!this.#hasAuthorCode && next.computedFields.length === 0) return
    assertNoProblem(next.describeMissingComputedDefault(encodeStoredValue(this.#up(old.decodeValue(bytes)))))
    // The guard does not see a counter, or a function of `node:crypto`.
    const read = next.decodeValue(this.up(bytes))
    if (!areEqual(converted, read)) throw createImpurityError('gives another result each time')
  }

  /** Returns a value as the new type stores it. An invalid value stays as it is, because a read must not fail. */
  #normalise(value: unknown): unknown {
    const result = validateNow(this.types.new.definition.value, value)
    return result.issues === undefined ? keepUndeclaredFields(result.value, value) : value
  }
}

function areEqual(a: unknown, b: unknown): boolean {
  return (findPathOfLostValue(a, b) ?? findPathOfLostValue(b, a)) === undefined
}

function assertNoProblem(problem: string | undefined): void {
  if (problem !== undefined) throw new TypeError(problem)
}
