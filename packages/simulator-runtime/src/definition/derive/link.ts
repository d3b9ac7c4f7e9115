// Walks the old and the new structure (shape) of a type side by side. The result is called a link. It records which parts correspond, which
// `change(…)` applies, and what else differs.
//
// A `change(from, to)` applies only where the old type uses the validator `from` and the new type uses the validator `to`. The validators
// are compared by identity, so a `change(…)` never applies to another type with the same shape.

import type { Change } from '../change.js'
import { mayBeAbsent } from './shapes/absence.js'
import { inspectValidator } from './shapes/inspect.js'
import {
  customConditionDescription,
  expandUnion,
  formatShape,
  isNullishShape,
  isRevisionRule,
  listUnionOptions,
  mergeConstraints,
  normalisationDescription,
  unwrapShape,
  type ShapeConstraints,
  type ShapeOfKind,
  type ValidatorShape
} from './shapes/shape.js'
import { listDiscriminatorFields } from './values.js'

/** A pair of values: one for the old version and one for the new version. */
export interface OldAndNew<T> {
  readonly old: T
  readonly new: T
}

/** An author's `change(…)`, together with the shapes of its old and new type. */
export interface TypeChange extends Change, OldAndNew<ValidatorShape> {
  /** The name of the change in error messages. */
  readonly name: string
}

/** An old type's shape, paired with the new type's shape at the same position. The links of a recursive type form a cycle. */
export interface ShapeLink extends OldAndNew<ValidatorShape> {
  readonly change: TypeChange | undefined
  readonly parts: NestedShapeLink[]
  readonly notes: ShapeDifference[]
}

/** One nested part of a type, such as a field or a list item. `link` pairs the part's old shape with its new shape. */
export interface NestedShapeLink {
  readonly role: 'field' | 'item' | 'keys' | 'rest' | 'option'
  /** The segment that this part adds to a path, such as `.title`. */
  readonly step: string
  readonly link: ShapeLink
  readonly field?: OldAndNew<string>
}

/** A difference between the old and the new shape of a type. */
export interface ShapeDifference {
  /**
   * - `added`: the new shape has an additional optional part.
   * - `wider`, `narrower`: the new shape accepts more values, or fewer.
   * - `mismatch`: no value fits both shapes without conversion.
   * - `opaque`: the shapes cannot be compared.
   */
  readonly kind: 'added' | 'wider' | 'narrower' | 'mismatch' | 'opaque'
  /** The description of the difference, as text that follows the path, such as "is gone". */
  readonly what: string
  readonly step?: string
  /**
   * Set if the difference is a validation rule that is written as code, such as `refine` or `trim`. An upgrade may change such a rule and
   * still keep the same contract.
   */
  readonly isInCode?: boolean
  /** The description of the rule, if only one of the two shapes has it. */
  readonly rule?: string
  /** Set if the two types have different revisions. They may accept the same values, but those values have different meanings. */
  readonly isRevision?: true
  /** The name of the affected field, if only the old or only the new shape has that field. */
  readonly field?: Partial<OldAndNew<string>>
}

/**
 * Pairs the shape of an old type with the shape of the corresponding new type. The result is called a link, and also records which
 * `change(…)` applies to the pair. Links are cached.
 */
export class ShapeLinker {
  readonly changes: readonly TypeChange[]
  readonly #links = new Map<ValidatorShape, Map<ValidatorShape, ShapeLink>>()

  constructor(changes: readonly Change[] = []) {
    this.changes = changes.map((each, i) => ({
      ...each,
      name: `change ${i + 1}`,
      old: inspectValidator(each.from),
      new: inspectValidator(each.to)
    }))
  }

  link(old: ValidatorShape, next: ValidatorShape): ShapeLink {
    const links = this.#links.get(old) ?? new Map<ValidatorShape, ShapeLink>()
    const known = links.get(next)
    if (known !== undefined) return known
    const change = old === next ? undefined : this.#findChange(old, next)
    const link: ShapeLink = { old, new: next, change, parts: [], notes: [] }
    this.#links.set(old, links.set(next, link))
    if (old === next) return link
    this.#compare(link)
    link.notes.push(...compareRevisions(link))
    return link
  }

  /**
   * Finds the `change(…)` that applies to an old and a new shape. If several apply, a `change(…)` of exactly these types is preferred to
   * one of their base types.
   */
  #findChange(old: ValidatorShape, next: ValidatorShape): TypeChange | undefined {
    const distance = (each: TypeChange): number => distanceFrom(each.old, old) + distanceFrom(each.new, next)
    return this.changes.filter(each => distance(each) < Infinity).sort((a, b) => distance(a) - distance(b))[0]
  }

  #compare(link: ShapeLink): void {
    const { old, new: next, change, notes } = link
    const objects = findObjectShapesConvertedByField(link)
    if (objects !== undefined) this.#compareObjects(link, objects)
    else if (change !== undefined) return
    else if (old.kind === 'union' || next.kind === 'union') this.#compareUnions(link)
    else if (old.kind === 'list' && next.kind === 'list') this.#compareLists(link, old, next)
    else notes.push(...compareLeaves(old, next))
  }

  #compareObjects(link: ShapeLink, { old, new: next }: OldAndNew<ShapeOfKind<'object'>>): void {
    const { renamed = {}, added = {}, removed = {} } = link.change ?? {}
    const unpaired = new Map(Object.entries(next.fields).filter(([key]) => !Object.hasOwn(added, key)))
    for (const [key, shape] of Object.entries(old.fields)) {
      if (Object.hasOwn(removed, key)) continue
      const newKey = resolveNameInNewVersion(renamed, key)
      const partner = newKey === undefined ? undefined : unpaired.get(newKey)
      const step = `.${key}`
      if (newKey === undefined || partner === undefined) {
        link.notes.push({ kind: 'mismatch', step, what: 'is gone', field: { old: key } })
        continue
      }
      link.parts.push({ role: 'field', step, link: this.link(shape, partner), field: { old: key, new: newKey } })
      unpaired.delete(newKey)
    }
    for (const key of unpaired.keys())
      link.notes.push({ ...describeNewPart(next, key), step: `.${key}`, field: { new: key } })
    if (old.keys && next.keys) link.parts.push({ role: 'keys', step: '[key]', link: this.link(old.keys, next.keys) })
    if (next.isStrict === true && old.isStrict !== true)
      link.notes.push({ kind: 'narrower', what: 'now refuses undeclared fields' })
    this.#compareRests(link, old, next)
  }

  #compareLists(link: ShapeLink, old: ShapeOfKind<'list'>, next: ShapeOfKind<'list'>): void {
    for (let i = 0; i < Math.max(old.items.length, next.items.length); i++) {
      const [before, after, step] = [old.items[i] ?? old.rest, next.items[i] ?? next.rest, `[${i}]`]
      if (after === undefined) link.notes.push({ kind: 'mismatch', step, what: 'is gone' })
      else if (before === undefined) link.notes.push({ ...describeNewPart(next, i), step })
      else {
        link.parts.push({ role: 'item', step, link: this.link(before, after) })
        if (i >= next.items.length) link.notes.push({ kind: 'wider', step, what: 'can now be absent' })
        if (i >= old.items.length && !mayBeAbsent(next, i))
          link.notes.push({ kind: 'narrower', step, what: 'is now required' })
      }
    }
    this.#compareRests(link, old, next)
  }

  #compareRests(link: ShapeLink, old: ShapeOfKind<'list' | 'object'>, next: ShapeOfKind<'list' | 'object'>): void {
    const parts = old.kind === 'list' ? 'further items' : 'undeclared fields'
    if (old.rest && next.rest) link.parts.push({ role: 'rest', step: '[]', link: this.link(old.rest, next.rest) })
    else if (old.rest) link.notes.push({ kind: 'narrower', what: `no longer has ${parts}` })
    else if (next.rest) link.notes.push({ kind: 'wider', what: `now has ${parts}` })
    link.notes.push(...compareConstraints(old, next))
  }

  /**
   * Pairs each option of the old union with an option of the new union, regardless of their order. Options that a `change(…)` names are
   * paired first. The rest are paired by similarity.
   */
  #compareUnions(link: ShapeLink): void {
    const { old, new: next, notes } = link
    const unpaired = { old: listUnionOptions(old), new: listUnionOptions(next) }
    const pair = (before: ValidatorShape, after: ValidatorShape): void => {
      const [oldOptions, newOptions] = [listUnionOptions(before), listUnionOptions(after)]
      if (
        !oldOptions.every(each => hasOption(unpaired.old, each)) ||
        !newOptions.every(each => hasOption(unpaired.new, each))
      )
        return
      unpaired.old = unpaired.old.filter(each => !hasOption(oldOptions, each))
      unpaired.new = unpaired.new.filter(each => !hasOption(newOptions, each))
      link.parts.push({ role: 'option', step: '', link: this.link(before, after) })
    }
    for (const change of this.changes) {
      const [before, after] = [findTypeInUnion(old, change.old), findTypeInUnion(next, change.new)]
      if (before !== undefined && after !== undefined) pair(before, after)
    }
    const candidates = unpaired.old
      .flatMap(before => unpaired.new.map(after => ({ before, after, score: scoreSimilarity(before, after) })))
      .filter(({ score }) => score > 0)
    for (const { before, after } of candidates.sort((a, b) => b.score - a.score)) pair(before, after)

    const gone = unpaired.old.filter(each => !listUnionOptions(next).some(option => acceptsAllValues(option, each)))
    const come = unpaired.new.filter(each => !listUnionOptions(old).some(option => acceptsAllValues(option, each)))
    const words = (options: ValidatorShape[]): string => options.map(formatShape).join(' | ')
    const isReplaced = gone.length > 0 && come.length > 0 && link.parts.every(each => isNullishShape(each.link.old))
    if (isReplaced) notes.push({ kind: 'mismatch', what: `was ${words(gone)} and is ${words(come)}` })
    if (!isReplaced && gone.length > 0) notes.push({ kind: 'narrower', what: `can no longer be ${words(gone)}` })
    if (!isReplaced && come.length > 0) notes.push({ kind: 'wider', what: `can now be ${words(come)}` })
    const changed = link.parts.flatMap(({ link: each }) => [...expandUnion(each.old), ...expandUnion(each.new)])
    const ownConstraints = (shape: ValidatorShape): ShapeConstraints =>
      mergeConstraints(expandUnion(shape).filter(each => each.kind === 'union' && !changed.includes(each)))
    notes.push(...compareConstraints(ownConstraints(old), ownConstraints(next)))
  }
}

/**
 * Returns the object shapes of an old and a new type, if values are converted between them field by field. Returns undefined if values are
 * converted as a whole, as with a `change(…)` of a record type.
 */
export function findObjectShapesConvertedByField(
  link: OldAndNew<ValidatorShape> & { readonly change: unknown }
): OldAndNew<ShapeOfKind<'object'>> | undefined {
  const [old, next] = link.change === undefined ? [link.old, link.new] : [unwrapShape(link.old), unwrapShape(link.new)]
  if (old.kind !== 'object' || next.kind !== 'object') return undefined
  const isWhole = link.change !== undefined && [old, next].some(each => Object.keys(each.fields).length === 0)
  return isWhole ? undefined : { old, new: next }
}

/**
 * Returns the name that an old field or method has in the new version. Returns `undefined` if the field or method has no counterpart
 * because its name was given to another one. For example, if `renamed` is only `{ a: 'b' }`, the old `b` has no counterpart.
 */
export function resolveNameInNewVersion(renamed: Readonly<Record<string, string>>, name: string): string | undefined {
  if (Object.hasOwn(renamed, name)) return renamed[name]
  return Object.values(renamed).includes(name) ? undefined : name
}

/** Whether a change computes and moves nothing. It only stores the entries of its type again, and leaves calls as they are. */
export function isEmptyChange({ up, renamed, added, removed }: Change): boolean {
  return (up ?? renamed ?? added ?? removed) === undefined
}

/** Whether a difference is only a normalisation that one of the two types lacks. */
export function isNormalisationNote({ rule }: ShapeDifference): boolean {
  return rule === normalisationDescription
}

/** Lists these links and all links nested in them, without duplicates. */
export function listLinksRecursively(...roots: ShapeLink[]): ShapeLink[] {
  const found = new Set(roots)
  for (const { parts } of found) for (const { link } of parts) found.add(link)
  return [...found]
}

/** Whether a shape is `type`, or was made from it by adding a description or a condition. */
export function isSameOrRefinedType(shape: ValidatorShape, type: ValidatorShape): boolean {
  return distanceFrom(type, shape) < Infinity
}

/** Whether two shapes come from the same validator. */
export function isSameValidator(a: ValidatorShape, b: ValidatorShape): boolean {
  return a === b || distanceFrom(a, b) === 0
}

/**
 * Finds `type` among the options of the union `shape`. If `type` is itself a union, it is also found if `shape` has all its options,
 * because arktype flattens nested unions.
 */
export function findTypeInUnion(shape: ValidatorShape, type: ValidatorShape): ValidatorShape | undefined {
  const options = listUnionOptions(shape)
  const isFlattened = type.kind === 'union' && type.options.every(each => hasOption(options, each))
  return expandUnion(shape).find(each => isSameOrRefinedType(each, type)) ?? (isFlattened ? type : undefined)
}

function distanceFrom(type: ValidatorShape, shape: ValidatorShape): number {
  const index = shape.source?.identities.indexOf(type.source?.identities[0]) ?? -1
  return index === -1 ? Infinity : index
}

function hasOption(options: readonly ValidatorShape[], option: ValidatorShape): boolean {
  return options.some(each => isSameValidator(each, option))
}

function describeNewPart(container: ShapeOfKind<'object' | 'list'>, key: string | number): ShapeDifference {
  return mayBeAbsent(container, key)
    ? { kind: 'added', what: 'is new' }
    : { kind: 'mismatch', what: 'is new and required' }
}

/** Scores how likely it is that an option of the old union corresponds to an option of the new union. Returns 0 if the two cannot correspond. */
function scoreSimilarity(old: ValidatorShape, next: ValidatorShape): number {
  if (isSameValidator(old, next)) return 4
  if (old.kind !== next.kind || ('name' in old && formatShape(old) !== formatShape(next))) return 0
  if (old.kind === 'list' && next.kind === 'list') {
    const words = ({ items, rest }: typeof old): string => [...items, ...(rest ? [rest] : [])].map(formatShape).join()
    return words(old) === words(next) ? 2 : 1
  }
  if (old.kind !== 'object' || next.kind !== 'object') return compareConstraints(old, next).length === 0 ? 2 : 1
  const tags = new Map(listDiscriminatorFields(next))
  if (listDiscriminatorFields(old).some(([key, { name }]) => (tags.get(key)?.name ?? name) !== name)) return 0
  const shared = Object.keys(old.fields).filter(key => Object.hasOwn(next.fields, key))
  return 1 + shared.length / (1 + Object.keys({ ...old.fields, ...next.fields }).length)
}

/**
 * Whether `outer` certainly accepts all values of `inner`. The check is conservative: it can return true only if `inner` is a literal, or
 * if `outer` accepts anything.
 */
function acceptsAllValues(outer: ValidatorShape, inner: ValidatorShape): boolean {
  if (outer.kind === 'any') return true
  if (inner.kind !== 'literal') return false
  if (outer.kind !== 'scalar') return outer.kind === 'literal' && outer.name === inner.name
  const isText = inner.name.startsWith('"')
  const size = isText ? (JSON.parse(inner.name) as string).length : Number(inner.name)
  const { min = -Infinity, max = Infinity, rules } = outer
  return outer.name === (isText ? 'string' : 'number') && rules === undefined && size >= min && size <= max
}

/** Reports a changed revision, unless a `change(…)` converts the type or one of its parts. */
function compareRevisions(link: ShapeLink): ShapeDifference[] {
  // The options of a union have links of their own.
  const isUnion = link.old.kind === 'union' || link.new.kind === 'union'
  const describe = (shape: ValidatorShape): string => {
    const own = isUnion ? expandUnion(shape).filter(each => each.kind === 'union') : [shape]
    return [...new Set(own.flatMap(each => each.rules?.filter(isRevisionRule) ?? []))].sort().join(' and ')
  }
  const [before, after] = [describe(link.old), describe(link.new)]
  if (before === after || listLinksRecursively(link).some(each => each.change !== undefined)) return []
  return [{ kind: 'mismatch', what: after === '' ? `has lost its ${before}` : `now has ${after}`, isRevision: true }]
}

function compareLeaves(old: ValidatorShape, next: ValidatorShape): ShapeDifference[] {
  for (const each of [old, next])
    if (each.kind === 'opaque') return [{ kind: 'opaque', what: `cannot be inspected, because ${each.reason}` }]
  if (old.kind === next.kind && formatShape(old) === formatShape(next)) return compareConstraints(old, next)
  const what = `was ${formatShape(old)} and is ${formatShape(next)}`
  if (acceptsAllValues(next, old)) return [{ kind: 'wider', what }]
  return [{ kind: acceptsAllValues(old, next) ? 'narrower' : 'mismatch', what }]
}

function compareConstraints(old: ShapeConstraints, next: ShapeConstraints): ShapeDifference[] {
  const notes: ShapeDifference[] = []
  for (const [side, none] of [
    ['min', -Infinity],
    ['max', Infinity]
  ] as const) {
    const [before, after] = [old[side] ?? none, next[side] ?? none]
    if (before === after) continue
    const what = `has a ${after < before ? 'lower' : 'higher'} ${side}imum`
    notes.push({ kind: after < before === (side === 'min') ? 'wider' : 'narrower', what })
  }
  const onlyIn = ({ rules = [] }: ShapeConstraints, other: ShapeConstraints) =>
    rules.filter(each => !isRevisionRule(each) && !other.rules?.includes(each))
  const isInCode = (rule: string): boolean => rule === customConditionDescription || rule === normalisationDescription
  for (const rule of onlyIn(next, old))
    notes.push({ kind: 'narrower', what: `has a new rule (${rule})`, rule, isInCode: isInCode(rule) })
  for (const rule of onlyIn(old, next))
    notes.push({ kind: 'wider', what: `has lost a rule (${rule})`, rule, isInCode: isInCode(rule) })
  return notes
}
