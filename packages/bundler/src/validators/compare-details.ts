import {
  expandUnion,
  formatTypePath,
  isNullishShape,
  isOptionalShape,
  listUnconvertedParts,
  listUnionOptions,
  mayBeAbsent,
  type ShapeLink,
  type TopLevelTypePair,
  type ValidatorShape
} from '@instar/simulator-runtime/shapes'
import type { ValidatorOption } from './details.js'
import { summarizeDetails } from './normal-form.js'

/** A place where two validators of one method treat a value differently. */
export interface ValidatorDifference {
  readonly method: string
  /** The location, such as `put(0).title`. */
  readonly path: string
  /** The description, as text that follows the path. */
  readonly what: string
  /** Set if the validator only accepts more values, and callers get no new ones. Every other difference is a narrowing: a call that has worked may fail. */
  readonly isWidening?: true
  /** Set if the two releases misread each other's messages. No declaration can excuse that. */
  readonly isEncoding?: true
}

interface Note {
  readonly step?: string
  readonly what: string
  /** The effect of the change. The loss of a limit has the effect of a leniency. */
  readonly effect: ValidatorOption['effect']
}

/**
 * Lists the differences in the details of a method's arguments or result. It skips the parts that a `change(…)` converts.
 * @param hasSameNormalForm if true, only the library's release can make a difference, by deciding which keys may be absent
 */
export function compareDetails(root: TopLevelTypePair, hasSameNormalForm: boolean): ValidatorDifference[] {
  const seen = new Set<ShapeLink>()
  function visit(link: ShapeLink, steps: string): ValidatorDifference[] {
    if (seen.has(link) || link.old === link.new) return []
    seen.add(link)
    const own = [
      ...(hasSameNormalForm ? [] : [...compareOptions(link), ...compareDefaults(link)]),
      ...compareKeys(link),
      ...compareRecordKeys(link),
      ...listNotesOfNullishParts(link)
    ]
    return [
      ...own.flatMap(({ step = '', what, effect }) => {
        const difference = { method: root.name, path: formatTypePath(root, steps + step), what }
        // Old callers may not understand a result that the old validator refuses, but they never see a repaired one.
        const isWidening = effect === 'repair' || (effect === 'leniency' && root.role === 'arguments')
        return isWidening ? { ...difference, isWidening: true as const } : difference
      }),
      ...link.parts.flatMap(part => visit(part.link, steps + part.step))
    ]
  }
  return listUnconvertedParts(root.link).flatMap(({ link, steps }) => visit(link, steps))
}

/** Lists the shapes whose details belong to a link. The options of a union have links of their own. */
function listOwnShapes(link: ShapeLink, side: 'old' | 'new'): ValidatorShape[] {
  const isUnion = link.old.kind === 'union' || link.new.kind === 'union'
  return expandUnion(link[side]).filter(each => !isUnion || each.kind === 'union')
}

function compareOptions(link: ShapeLink): Note[] {
  const [old, next] = [
    listOwnShapes(link, 'old').map(summarizeDetails),
    listOwnShapes(link, 'new').map(summarizeDetails)
  ]
  const [before, after] = [old, next].map(all =>
    all
      .flatMap(each => each.furtherTypes ?? [])
      .sort()
      .join()
  )
  const hasOtherTypes: Note[] = [{ what: 'has another inner type', effect: 'unknown' }]
  if (link.old.kind === 'opaque' || link.new.kind === 'opaque') {
    const [was, is] = [old[0]?.schema, next[0]?.schema]
    if (was !== undefined && was.library === is?.library && was.hash !== is.hash)
      return [{ what: 'has another JSON Schema', effect: 'unknown' }]
    return before !== '' && after !== '' && before !== after ? hasOtherTypes : []
  }
  const onlyIn = (own: typeof old, other: typeof old, shape: ValidatorShape): ValidatorOption[] =>
    own
      .flatMap(each => each.options)
      .filter(({ text }) => !other.some(each => each.options.some(option => option.text === text)))
      // If a whole rule is new or lost, the comparison of the shapes reports that.
      .filter(({ rule }) => rule === undefined || shape.rules?.some(each => each.split(' ')[0] === rule))
  const opposites = { limit: 'leniency', leniency: 'limit', repair: 'limit', unknown: 'unknown' } as const
  return [
    ...onlyIn(next, old, link.old).map(({ text, effect }) => ({ what: `has a new option (${text})`, effect })),
    ...onlyIn(old, next, link.new).map(({ text, effect }) => ({
      what: `has lost an option (${text})`,
      effect: opposites[effect]
    })),
    ...(before === after && !hasLimitedCatchAll(link) ? [] : hasOtherTypes)
  ]
}

/** Whether a new option of a union seems to accept anything in place of an old option, although its details limit it. */
function hasLimitedCatchAll({ old, new: next, parts }: ShapeLink): boolean {
  if (old.kind !== 'union' && next.kind !== 'union') return false
  const listUnpaired = (shape: ValidatorShape, side: 'old' | 'new') =>
    listUnionOptions(shape).filter(each => !parts.some(({ link }) => link[side] === each))
  return (
    listUnpaired(old, 'old').length > 0 &&
    listUnpaired(next, 'new').some(each => {
      const { options, furtherTypes } = summarizeDetails(each)
      return each.kind === 'any' && (furtherTypes !== undefined || options.length > 0)
    })
  )
}

function compareDefaults(link: ShapeLink): Note[] {
  const defaultAt = (side: 'old' | 'new', step: string): string | undefined =>
    listOwnShapes(link, side)
      .map(each => summarizeDetails(each).defaults?.[step])
      .find(each => each !== undefined)
  return [{ step: '', link }, ...link.parts.filter(each => each.step !== '')].flatMap(
    ({ step, link: part }): Note[] => {
      const [before = 'none', after = 'none'] = [defaultAt('old', step), defaultAt('new', step)]
      // If only one type accepts an absent value, the comparison of the shapes reports that.
      if (before === after || !isOptionalShape(part.old) || !isOptionalShape(part.new)) return []
      return [{ step, what: `has another default (${after}, was ${before})`, effect: 'unknown' }]
    }
  )
}

/** Compares which keys an object or a list must have, and may have. */
function compareKeys({ old, new: next, parts }: ShapeLink): Note[] {
  if ((old.kind !== 'object' && old.kind !== 'list') || (next.kind !== 'object' && next.kind !== 'list')) return []
  const notes = parts.flatMap(({ role, step, link, field }): Note[] => {
    if ((role !== 'field' && role !== 'item') || !isOptionalShape(link.old) || !isOptionalShape(link.new)) return []
    const [wasExact, isExact] = [old, next].map(each => summarizeDetails(each).exactSteps?.includes(step) === true)
    if (isExact && !wasExact) return [{ step, what: 'can no longer be undefined', effect: 'limit' }]
    const key = field?.old ?? step.slice(1, -1)
    if (mayBeAbsent(old, key) === mayBeAbsent(next, key)) return []
    return mayBeAbsent(old, key)
      ? [{ step, what: 'can no longer be absent', effect: 'limit' }]
      : [{ step, what: 'can now be absent', effect: 'leniency' }]
  })
  const isRelaxed = old.isStrict === true && next.isStrict !== true && next.rest === undefined
  return isRelaxed ? [...notes, { what: 'now ignores undeclared fields', effect: 'repair' }] : notes
}

/** Compares the required keys of a record whose values can be undefined. `compareOptions` compares those of all other records. */
function compareRecordKeys({ old, new: next }: ShapeLink): Note[] {
  const listOnlyIn = (own: ValidatorShape, other: ValidatorShape): string[] => {
    if (own.kind !== 'object' || other.kind !== 'object' || own.rest === undefined) return []
    if (!listUnionOptions(own.rest).some(isOptionalShape)) return []
    const others = new Set(summarizeDetails(other).requiredRecordKeys)
    return (summarizeDetails(own).requiredRecordKeys ?? []).filter(key => !others.has(key))
  }
  return [
    ...listOnlyIn(next, old).map((key): Note => ({ what: `now needs the key ${key}`, effect: 'limit' })),
    ...listOnlyIn(old, next).map((key): Note => ({ what: `no longer needs the key ${key}`, effect: 'leniency' }))
  ]
}

/** Lists how the parts differ whose old type is `null` or `undefined`. The comparison of the shapes skips them. */
function listNotesOfNullishParts({ parts }: ShapeLink): Note[] {
  return parts
    .filter(({ link }) => isNullishShape(link.old))
    .flatMap(({ step, link }) =>
      link.notes.map(({ kind, what }): Note => ({ step, what, effect: kind === 'wider' ? 'leniency' : 'limit' }))
    )
}
