// Gives the same values to the old and the new validator, and compares the outcomes. This finds what no reader sees: a changed `refine` or
// transform, and an update of the library that changes its behaviour.
//
// The comparison starts at the innermost types. It builds the values of an object or a list only from parts on which both validators agree.
// So each difference is found where it arises, and a field without a valid sample does not hide the other fields.

import { runAsVersion } from '@instar/sandbox/confinement'
import {
  expandUnion,
  formatFirstIssue,
  formatTypePath,
  listLinksRecursively,
  listUnconvertedParts,
  listUnionOptions,
  type ShapeLink,
  type ShapeOfKind,
  type TopLevelTypePair,
  type ValidatorShape
} from '@instar/simulator-runtime/shapes'
import type { ValidatorDifference } from './compare-details.js'
import type { Validator } from './details.js'
import { readDetails } from './normal-form.js'
import { limitLargeSamples, selectVariants, variantsMax } from './sample-size.js'
import { assortedValues, listBounds, listSampleValues } from './sample-values.js'
import { flattenValue, formatValue } from './value-text.js'

type Outcome = { readonly value: unknown } | { readonly refusal: string }

interface Disagreement {
  /** With `acceptsMore`, the new validator returns a value that the old one refuses. With `repairs`, it returns a valid one. */
  readonly kind: 'narrows' | 'acceptsMore' | 'repairs'
  readonly what: string
}

/** How often a validator runs again, to find the parts of its output that depend on the time or on chance. */
const repeatCount = 16
const listLengthMax = 1001
const valueTextLengthMax = 80

/**
 * Compares the real validators of these types, except for the parts that a `change(…)` converts. It runs the author's code.
 * @param tooLarge gets each method whose values are too large to be tried whole. Their inner parts are still compared
 */
export async function compareOutcomes(
  roots: readonly TopLevelTypePair[],
  tooLarge?: Set<string>
): Promise<ValidatorDifference[]> {
  const comparison = new OutcomeComparison()
  const differences: ValidatorDifference[] = []
  for (const root of roots) {
    const seen = new Set<ShapeLink>()
    const collect = (link: ShapeLink, steps: string): void => {
      if (seen.has(link)) return
      seen.add(link)
      if (comparison.tooLarge.has(link)) tooLarge?.add(root.name)
      for (const { kind, what } of comparison.disagreements.get(link) ?? []) {
        const isWidening = kind === 'repairs' || (kind === 'acceptsMore' && root.role === 'arguments')
        const path = formatTypePath(root, steps)
        differences.push({ method: root.name, path, what, ...(isWidening && { isWidening }) })
      }
      for (const part of link.parts) collect(part.link, steps + part.step)
    }
    for (const { link, steps } of listUnconvertedParts(root.link)) {
      if (link.old !== link.new) await comparison.findAgreedValues(link.old, link)
      collect(link, steps)
    }
  }
  return differences
}

/** Returns sample values of an old type that the new type accepts too. It runs the author's code. */
export function listAgreedValues(link: ShapeLink): Promise<readonly unknown[]> {
  return new OutcomeComparison().findAgreedValues(link.old, link)
}

class OutcomeComparison {
  /** The first disagreement of each kind, by link. */
  readonly disagreements = new Map<ShapeLink, Disagreement[]>()
  /** The objects and lists that lack samples, because those would be too large. */
  readonly tooLarge = new Set<ShapeLink>()
  readonly #agreed = new Map<ShapeLink | ValidatorShape, readonly unknown[]>()

  /** Returns values of an old shape on which both validators agree. @param link absent if the shape has no counterpart */
  async findAgreedValues(shape: ValidatorShape, link: ShapeLink | undefined): Promise<readonly unknown[]> {
    const known = this.#agreed.get(link ?? shape)
    if (known !== undefined) return known
    // A recursive type finds no values of itself, so its samples end there.
    this.#agreed.set(link ?? shape, [])
    const [old, next] = [shape.source?.validator, link?.new.source?.validator]
    const isSameType = link !== undefined && hasSameStructure(link)
    const all = await this.#listCandidates(shape, link)
    const limited = limitLargeSamples(all)
    // The large samples of a list only probe its bounds, which its shape shows too.
    if (link !== undefined && shape.kind === 'object' && limited.length < all.length) this.tooLarge.add(link)
    const candidates = new Set([...limited, ...(old ? assortedValues : [])])
    const [agreed, found]: [unknown[], Disagreement[]] = [[], []]
    for (const value of candidates) {
      const before = old ? await validate(old, value, 1) : { value }
      const difference = old && next && (await findDisagreement({ old, next, isSameType }, value, before))
      if (difference === undefined && 'value' in before) agreed.push(value)
      if (difference && !found.some(each => each.kind === difference.kind)) found.push(difference)
    }
    if (link !== undefined) this.disagreements.set(link, found)
    this.#agreed.set(link ?? shape, agreed)
    return agreed
  }

  async #listCandidates(shape: ValidatorShape, link: ShapeLink | undefined): Promise<readonly unknown[]> {
    if (shape.kind === 'object') return this.#listObjects(shape, link)
    if (shape.kind === 'list') return this.#listLists(shape, link)
    if (shape.kind === 'opaque' && link !== undefined && link.new.kind !== 'opaque')
      return this.findAgreedValues(link.new, undefined)
    const related = [shape, link?.new ?? shape].flatMap(each => expandUnion(each))
    const further = related.flatMap(each => readDetails(each).furtherTypes ?? []).flatMap(each => expandUnion(each))
    const isCompared = shape.source !== undefined && link?.new.source !== undefined
    const values: unknown[] = []
    for (const option of [...listUnionOptions(shape), ...further.filter(each => each.kind !== 'union')]) {
      const partner = link?.parts.find(each => each.link.old === option)?.link
      // Another option may accept a simple value that its own option refuses, so only the whole union is compared.
      const isSimple = option.kind !== 'object' && option.kind !== 'list' && (isCompared || partner === undefined)
      values.push(
        ...(isSimple
          ? listSampleValues(option, [...related, ...further])
          : await this.findAgreedValues(option, partner))
      )
    }
    return values
  }

  /** Returns a few values of a part, beginning with its most ordinary one. */
  async #listVariants(shape: ValidatorShape, step: string, outer: ShapeLink | undefined): Promise<readonly unknown[]> {
    const link = (outer && findContainerLink(outer))?.parts.find(each => each.step === step && each.link.old === shape)
    const values = await this.findAgreedValues(shape, link?.link)
    const variants = selectVariants(values)
    if (outer !== undefined && variants.length === 0 && values.length > 0) this.tooLarge.add(outer)
    return variants
  }

  async #listObjects(shape: ShapeOfKind<'object'>, link: ShapeLink | undefined): Promise<unknown[]> {
    const fields: Array<[string, readonly unknown[]]> = []
    for (const [key, field] of Object.entries(shape.fields))
      fields.push([key, await this.#listVariants(field, `.${key}`, link)])
    const declaredKeys = shape.keys ? await this.#listVariants(shape.keys, '[key]', link) : []
    const keys = [...declaredKeys, 'undeclared'].map(String)
    const rests = shape.rest ? await this.#listVariants(shape.rest, '[]', link) : [1]
    const pick = (index: (i: number) => number): object =>
      Object.fromEntries(
        fields.flatMap(([key, values], i) => (values.length === 0 ? [] : [[key, values[index(i) % values.length]]]))
      )
    const literalKeys = shape.keys ? listUnionOptions(shape.keys).filter(each => each.kind === 'literal') : []
    const entries = literalKeys.map(each => [String(listSampleValues(each, [])[0]), rests[0]])
    const base: Record<string, unknown> = { ...pick(() => 0), ...(Object.fromEntries(entries) as object) }
    return [
      base,
      ...Object.keys(base).map(absent => Object.fromEntries(Object.entries(base).filter(([key]) => key !== absent))),
      ...fields.flatMap(([key, values]) =>
        [...new Set([...values.slice(1), undefined])].map(value => ({ ...base, [key]: value }))
      ),
      ...keys.map(key => ({ ...base, [key]: rests[0] })),
      ...rests.slice(1).map(value => ({ ...base, [String(keys[0])]: value })),
      // A rule of the whole object can relate two fields, so also vary all fields at once.
      ...Array.from({ length: fields.length > 1 ? variantsMax : 0 }, (_, round) => pick(i => round * (i + 1) + i))
    ]
  }

  async #listLists(shape: ShapeOfKind<'list'>, link: ShapeLink | undefined): Promise<unknown[]> {
    const items: Array<readonly unknown[]> = []
    for (const [i, item] of shape.items.entries()) items.push(await this.#listVariants(item, `[${i}]`, link))
    const base = items.map(values => values[0])
    // If the new list has further items, an old caller's surplus item would be mistaken for one.
    const surplus = link === undefined || hasSameStructure(link) ? [1] : []
    const rests = shape.rest ? await this.#listVariants(shape.rest, '[]', link) : surplus
    const lengths = shape.rest ? [...listBounds([shape, link?.new ?? shape]), 2, 101] : []
    const padded = (length: number, value: unknown) => [...base, ...Array<unknown>(length - base.length).fill(value)]
    const shortest = Math.min(Math.max(shape.min ?? 0, base.length + 1), listLengthMax)
    return [
      base,
      ...base.map((_, length) => base.slice(0, length)),
      ...items.flatMap((values, i) => [...new Set([...values.slice(1), undefined])].map(value => base.with(i, value))),
      ...rests.map(value => padded(Math.ceil(shortest), value)),
      ...(shape.rest && rests.length > 1 ? [[...base, ...rests]] : []),
      ...lengths
        .filter(
          length => Number.isInteger(length) && length > base.length && length <= listLengthMax && rests.length > 0
        )
        .map(length => padded(length, rests[0]))
    ]
  }
}

/** Returns the link whose parts are the fields or items of the old type. It differs from `link` if the new type is a union. */
function findContainerLink(link: ShapeLink): ShapeLink | undefined {
  return link.new.kind === 'union' ? link.parts.find(each => each.link.old === link.old)?.link : link
}

/** Whether two types differ at most in their details and in rules that are written as code. */
export function hasSameStructure(link: ShapeLink): boolean {
  return listLinksRecursively(link).every(({ notes }) => notes.every(each => each.isInCode === true))
}

interface ValidatorPair {
  readonly old: Validator
  readonly next: Validator
  /** If false, the new type has additions. So it may accept more values, and its output may have further fields. */
  readonly isSameType: boolean
}

async function findDisagreement(
  pair: ValidatorPair,
  value: unknown,
  before: Outcome
): Promise<Disagreement | undefined> {
  if ('refusal' in before && !pair.isSameType) return undefined
  const after = await validate(pair.next, value, 2)
  if ('refusal' in before) {
    if ('refusal' in after) return undefined
    const kind = 'value' in (await validate(pair.old, after.value, 1)) ? 'repairs' : 'acceptsMore'
    return { kind, what: `now accepts ${showValue(value)}` }
  }
  if ('refusal' in after) return { kind: 'narrows', what: `now refuses ${showValue(value)} (${after.refusal})` }
  if (!(await hasOtherOutput(pair, value, before.value, after.value))) return undefined
  const what = `now turns ${showValue(value)} into ${showValue(after.value)}, and not into ${showValue(before.value)}`
  return { kind: 'narrows', what }
}

/** Whether two outputs differ in a part that the old validator computes the same way each time. */
async function hasOtherOutput(pair: ValidatorPair, value: unknown, before: unknown, after: unknown): Promise<boolean> {
  const [old, next] = [flattenValue(before), flattenValue(after)]
  const compared = [...old.keys(), ...(pair.isSameType ? next.keys() : [])]
  let paths = compared.filter(path => old.get(path) !== next.get(path))
  for (let i = 0; i < repeatCount && paths.length > 0; i++) {
    const outcome = await validate(pair.old, value, 1)
    const again = flattenValue('value' in outcome ? outcome.value : undefined)
    paths = paths.filter(path => again.get(path) === old.get(path))
  }
  return paths.length > 0
}

/** @param version 1 for the old validator, and 2 for the new one */
function validate(validator: Validator, value: unknown, version: 1 | 2): Promise<Outcome> {
  return runAsVersion(version, () => validateCopy(validator, value))
}

/** Validates a copy of a value, because a transform may change its input. An exception counts as a refusal, as it does for a caller. */
async function validateCopy(validator: Validator, value: unknown): Promise<Outcome> {
  try {
    const result = await validator['~standard'].validate(typeof value === 'object' ? structuredClone(value) : value)
    return result.issues === undefined ? { value: result.value } : { refusal: formatFirstIssue(result.issues) }
  } catch (thrown) {
    return { refusal: `it throws ${String(thrown)}` }
  }
}

function showValue(value: unknown): string {
  const text = formatValue(value)
  if (text.length <= valueTextLengthMax) return text
  const size = typeof value === 'string' || Array.isArray(value) ? ` of length ${value.length}` : ''
  return `${text.slice(0, valueTextLengthMax / 2)}…${size}`
}
