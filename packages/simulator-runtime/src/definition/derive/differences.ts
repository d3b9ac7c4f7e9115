// Finds the differences between two contracts that no `change(…)` covers, and writes a code stub of the missing change for each.

import type { Convert } from '../change.js'
import { createLookupStub } from './lookups.js'
import { writeChangeOptions, type UnexplainedType } from './change-stub.js'
import type { ConversionDirection } from './converters.js'
import {
  findObjectShapesConvertedByField,
  findTypeInUnion,
  isEmptyChange,
  isNormalisationNote,
  listLinksRecursively,
  ShapeLinker,
  type OldAndNew,
  type ShapeDifference,
  type ShapeLink,
  type TypeChange
} from './link.js'
import { createSampleValue } from './sample-value.js'
import { isNullishShape, listUnionOptions, sharesFieldValidators } from './shapes/shape.js'
import { isObjectWithFields, type PlainObject } from './values.js'

/** A difference between two contracts that needs the author's code. */
export interface ContractDifference {
  /** The location of the difference. For example, `open(0).title` is a field of the first argument, and `get().title` is a field of the result. */
  readonly path: string
  /** The description of the difference, as text that follows the path, such as "is gone". */
  readonly what: string
  /** A stub of the code that would cover the difference, with `…` for the parts that the author must fill in. */
  readonly stub: string
  /**
   * True if the difference is not certain, so the two types may accept the same values. This happens if a validator cannot be inspected, or
   * if the types differ only in a rule that is written as code.
   */
  readonly isUncertain: boolean
  /** The name of the method, if its two types differ here only in which values they accept. A release can declare that as a narrowing. */
  readonly narrows?: string
}

/** How two contracts differ. Only the `differences` need code from the author, and the `additions` do not. */
export interface ContractTypeComparison {
  /** Descriptions of the additions, such as "the method get". */
  readonly additions: string[]
  readonly differences: ContractDifference[]
}

/**
 * A top-level type to compare: the arguments of a method, its result, or a stored type. A result or a stored type needs a `change(…)` if
 * its new type accepts more values. Arguments need none, because a peer that runs the old version can refuse the additional values.
 */
export interface TopLevelTypePair {
  readonly link: ShapeLink
  readonly name: string
  readonly role: 'arguments' | 'result' | 'stored'
  /** The beginning of each path in a stored type. Default: `stored.<name>`. */
  readonly path?: string
}

interface Finding {
  readonly note: ShapeDifference
  readonly path: string
  readonly owner: Owner
  readonly root: TopLevelTypePair
}

/**
 * The type for which the author should write a `change(…)` to resolve a difference. It is the nearest object type that contains the
 * difference. If there is none, it is the top-level type.
 */
interface Owner {
  readonly link: ShapeLink
  readonly path: string
  readonly field?: Partial<OldAndNew<string>> | undefined
}

/** Compares the old and the new form of these top-level types. Lists what the new types add, and the differences that no `change(…)` covers. */
export function compareTopLevelTypes(
  roots: readonly TopLevelTypePair[],
  changes: readonly TypeChange[]
): ContractTypeComparison {
  const sameShapeChanges = changes.filter(
    each => !isEmptyChange(each) && listLinksRecursively(new ShapeLinker().link(each.old, each.new)).every(hasSameShape)
  )
  const additions = new Map<ShapeDifference, string>()
  const unexplained: Finding[] = []
  for (const root of roots)
    for (const finding of collectFindings(root, sameShapeChanges)) {
      const { note, path } = finding
      if (needsChange(finding)) unexplained.push(finding)
      else if (!additions.has(note)) additions.set(note, `${describeAddition(note)} ${path}`)
    }
  const differences = unexplained.map(({ note, path, owner, root }) => ({
    path,
    what: note.what,
    stub: writeStub(unexplained.filter(each => each.owner.link === owner.link)),
    isUncertain: note.kind === 'opaque' || note.isInCode === true,
    ...((note.kind === 'narrower' || note.kind === 'wider') && { narrows: root.name })
  }))
  return { additions: [...additions.values()], differences }
}

/** Lists the types that need a `change(…)`, if the upgrade has none yet. */
export function listUnexplainedTypes(roots: readonly TopLevelTypePair[]): UnexplainedType[] {
  const findings = roots.flatMap(root => collectFindings(root, [])).filter(needsChange)
  // A collection's key gets a change of its own, which also converts that id in arguments, results and fields.
  const isOwn = ({ note, owner, root }: Finding): boolean =>
    root.role === 'stored' && owner.link === root.link && owner.field === undefined && root.link.notes.includes(note)
  const owners = new Map(findings.filter(isOwn).map(each => [each.note, each.owner.link]))
  const remaining = findings.filter(({ note, owner }) => (owners.get(note) ?? owner.link) === owner.link)
  return [...Map.groupBy(remaining, each => each.owner.link).values()].map(toUnexplainedType)
}

function needsChange({ note, root }: Finding): boolean {
  return note.kind !== 'added' && (note.kind !== 'wider' || root.role !== 'arguments')
}

/** @param findings all differences of one type */
function toUnexplainedType(findings: readonly Finding[]): UnexplainedType {
  const { link, path, field } = (findings[0] as Finding).owner
  const keys = (side: 'old' | 'new') => [...new Set(findings.flatMap(each => each.owner.field?.[side] ?? []))]
  const methods = [...new Set(findings.flatMap(({ root }) => (root.role === 'stored' ? [] : root.name)))]
  const hasOtherRules = findings.some(({ owner }) => (owner.field?.old ?? owner.field?.new) === undefined)
  return { link, path, methods, fields: field && { old: keys('old'), new: keys('new') }, hasOtherRules }
}

/** Thrown if the contracts have differences that no `change(…)` covers. Its message has several lines, which the build prints unchanged. */
export class UnexplainedDifferencesError extends TypeError {
  /** The build recognises this error class by this field and not by `instanceof`, because each bundle contains its own copy of the class. */
  readonly instar = 'differences'

  constructor(differences: readonly ContractDifference[]) {
    super(['no change explains these differences:', ...formatContractDifferences(differences)].join('\n'))
  }
}

/** Formats differences as the lines of an error message, grouped by their code stub. */
export function formatContractDifferences(differences: readonly ContractDifference[]): string[] {
  return [...Map.groupBy(differences, each => each.stub)].flatMap(([stub, alike]) => [
    '',
    ...[...Map.groupBy(alike, ({ path, what }) => `${path.split('.').at(-1)} ${what}`).values()].map(
      ([first, ...others]) =>
        `  ${first?.path} ${first?.what}${others.length === 0 ? '' : ` (also ${others.map(each => each.path).join(', ')})`}`
    ),
    ...stub.split('\n').map(line => `    ${line}`)
  ])
}

/** Returns the path of a part of a top-level type, such as `open(0).title`. @param steps the path within that type, such as `[0].title` */
export function formatTypePath({ name, role, path = `stored.${name}` }: TopLevelTypePair, steps: string): string {
  if (role === 'arguments') return name + (steps.replace(/^\[(\d*)\]/, '($1)') || '(…)')
  return role === 'result' ? `${name}()${steps}` : path + steps
}

function hasSameShape({ notes }: ShapeLink): boolean {
  return notes.every(each => each.isRevision)
}

function describeAddition({ kind, field }: ShapeDifference): string {
  if (kind === 'wider') return 'more values of'
  return field === undefined ? 'the argument' : 'the field'
}

/**
 * Collects the differences within one top-level type, each with its path.
 *
 * @param sameShapeChanges the changes whose two types have the same shape, such as a change from dollars to cents
 */
function collectFindings(root: TopLevelTypePair, sameShapeChanges: readonly TypeChange[]): Finding[] {
  const findings: Finding[] = []
  const visited = { open: new Set<ShapeLink>(), changed: new Set<ShapeLink>(), covered: new Set<ShapeLink>() }
  const toPath = (steps: string): string => formatTypePath(root, steps)

  /**
   * @param isCovered true if an enclosing type has an `up` function, which may convert these values. Incompatible types are still reported
   *   if that function does not return the field
   * @param isChanged true if this type or an enclosing one has a change. A normalisation then needs no function, because the validator applies it
   */
  function visit(link: ShapeLink, steps: string, outer: Owner, isCovered: boolean, isChanged: boolean): void {
    if (isCovered && listUnionOptions(link.old).filter(each => each.kind !== 'literal').length > 1) return
    const isComputed = probeConverters(link)
    const ownerFor = (field: Owner['field']): Owner => (field ? { link, path: toPath(steps), field } : outer)
    // A rule of a whole object, such as `refine`, belongs to that object, and to none of its fields.
    const ownField = findObjectShapesConvertedByField(link) && {}
    const covers = isCovered || link.change?.up !== undefined
    for (const note of [...link.notes, ...findPartlyAppliedChanges(link, sameShapeChanges)])
      if (
        !isComputed(note.field) &&
        !(isChanged && isNormalisationNote(note)) &&
        (!covers || note.kind === 'mismatch' || note.kind === 'added')
      )
        findings.push({ note, path: toPath(steps + (note.step ?? '')), owner: ownerFor(note.field ?? ownField), root })
    const seen = isCovered ? visited.covered : isChanged ? visited.changed : visited.open
    if (seen.has(link)) return
    seen.add(link)
    for (const { link: nested, step, field } of link.parts)
      if (!isComputed(field) && !isNullishShape(nested.old))
        visit(nested, steps + step, ownerFor(field), covers, isChanged || nested.change !== undefined)
  }
  visit(root.link, '', { link: root.link, path: toPath('') }, false, root.link.change !== undefined)
  return findings
}

/**
 * Finds places where a `change(…)` does not apply, because only one of the two versions uses its validator there. This happens, for
 * example, if the author uses a copy of the new type. It matters if both types have the same shape, such as dollars and cents. The values
 * would then stay unconverted, and no validator would notice.
 */
function findPartlyAppliedChanges(link: ShapeLink, sameShapeChanges: readonly TypeChange[]): ShapeDifference[] {
  if (link.change !== undefined || link.parts.some(each => each.role === 'option' && each.link.change)) return []
  const base = sameShapeChanges.find(
    each => sharesFieldValidators(link.old, each.old) && sharesFieldValidators(link.new, each.new)
  )
  if (base !== undefined && link.old !== link.new)
    return [{ kind: 'mismatch', what: `is built from the types of ${base.name}, and needs a change of its own` }]
  return sameShapeChanges.flatMap(change =>
    (['old', 'new'] as const)
      .filter(side => !findTypeInUnion(link.old, change[side]) !== !findTypeInUnion(link.new, change[side]))
      .map(side => ({ kind: 'mismatch' as const, what: `has the ${side} type of ${change.name} in only one version` }))
  )
}

/**
 * Returns a function that tells whether the author's `up` or `down` computes a given field. To find out, `up` and `down` are called with a
 * sample value, and the fields of their results are noted. If one of them throws, it is assumed to compute all fields, because the sample
 * may have been invalid.
 */
export function probeConverters(link: ShapeLink): (field: Partial<OldAndNew<string>> | undefined) => boolean {
  const { change } = link
  if (change?.up === undefined || findObjectShapesConvertedByField(link) === undefined) return () => false
  const convert: Convert = { up: (_from, to) => ({ to }), down: (_from, to) => ({ to }), lookup: createLookupStub }
  const probe = (direction: ConversionDirection, side: 'old' | 'new'): ((key: string) => boolean) => {
    try {
      const sample = createSampleValue(link[side]) as PlainObject
      const result = change[direction]?.({ ...sample }, convert)
      if (result instanceof Promise) result.catch(() => undefined)
      return key => isObjectWithFields(result) && key in result && !(key in sample && result[key] === sample[key])
    } catch {
      return () => true
    }
  }
  const [isSetByUp, isSetByDown] = [probe('up', 'old'), probe('down', 'new')]
  return field =>
    (field?.new !== undefined && isSetByUp(field.new)) || (field?.old !== undefined && isSetByDown(field.old))
}

/** Writes a code stub of the `change(…)` that would cover all differences of one type. */
function writeStub(findings: readonly Finding[]): string {
  if (findings.every(each => each.note.kind === 'opaque'))
    return 'Use one validator object in both contracts, or write change(Old, New, { up: value => …, down: value => … })'
  const type = toUnexplainedType(findings)
  const { link, path, fields } = type
  const options = writeChangeOptions(type, () => '…')
  const body =
    fields === undefined || options.length === 1 ? `{ ${options.join(', ')} }` : `{\n  ${options.join(',\n  ')}\n}`
  return `// ${link.change === undefined ? `Old and New are the validators of ${path}` : `Add this to ${link.change.name}`}\nchange(Old, New, ${body})`
}
