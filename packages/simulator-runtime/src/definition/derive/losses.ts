// Compares an old value with the result of `up` and then `down`. Peers and `instar upgrade check` share these rules:
//
// - Filling in an absent value is no loss. That includes `null`, if the new type no longer accepts it in that place. A default that
//   only a read shows is absent too.
// - A `change(…)` can declare a loss with `loses` or `removed`. The declaration covers only the fields that it names, or else the one value
//   that the change converts.

import type { Change } from '../change.js'
import { omitUnstoredParts } from './backfill.js'
import { findKeptParts, findPathOfDroppedPart } from './kept-parts.js'
import { listLinksRecursively, type OldAndNew, type ShapeLink } from './link.js'
import { listShapesRecursively, listUnionOptions, type ValidatorShape } from './shapes/shape.js'
import { andThen, findPathOfLostValue, isObjectWithFields, type MaybePromise, type PlainObject } from './values.js'

/** Functions that return the path of the first part of an old call's arguments that the restored arguments lack. */
export interface ArgumentComparison {
  /** Reports declared losses too, because a peer refuses a call whose data it cannot keep (R8). */
  readonly findLoss: (original: readonly unknown[], restored: readonly unknown[]) => string | undefined
  /** Ignores declared losses. Absent if the bundle contains the authoring functions of Instar 0.5.0. */
  readonly findUndeclaredLoss?: ArgumentComparison['findLoss']
  /**
   * Finds a part of the arguments that the new validator keeps, and that the old validator drops inside a transform or a pipe, where a round trip cannot see the
   * loss. Absent if the arguments have neither.
   */
  readonly findDroppedPart?: (args: readonly unknown[]) => MaybePromise<string | undefined>
}

/** Creates `findDroppedPart` for arguments whose fields have the same names in both versions. */
export function createDroppedPartFinder(link: ShapeLink): Pick<ArgumentComparison, 'findDroppedPart'> {
  if (!listShapesRecursively(link.old, link.new).some(each => each.transforms)) return {}
  return {
    findDroppedPart: args =>
      andThen(findKeptParts(link.new, args), kept =>
        andThen(findKeptParts(link.old, args), other => findPathOfDroppedPart(kept, other))
      )
  }
}

/** Creates the comparison for the arguments of one method. */
export function createArgumentComparison(link: ShapeLink): ArgumentComparison {
  const compare = (listIgnored: typeof listDeclaredLosses): ArgumentComparison['findLoss'] => {
    // The two lists may differ in length, because a last argument can be absent.
    return (original, restored) =>
      findLostPart(
        [link],
        original,
        Array.from(original.keys(), i => restored[i]),
        listIgnored
      )
  }
  return { findLoss: compare(() => []), findUndeclaredLoss: compare(listDeclaredLosses) }
}

/** Returns the path of the first part of `original` that `restored` lacks. Ignores the losses that a `change(…)` declares. */
export function findUndeclaredLoss(link: ShapeLink, original: unknown, restored: unknown): string | undefined {
  return findLostPart([link], original, restored, listDeclaredLosses)
}

/**
 * Like {@link findUndeclaredLoss}, for a value that was read from a collection.
 * @param readStored returns that value without its defaults. It is called only if the two values differ
 */
export function findLossInStoredValue(
  link: ShapeLink,
  read: unknown,
  restored: unknown,
  readStored: () => unknown
): string | undefined {
  if (findUndeclaredLoss(link, read, restored) === undefined) return undefined
  return findUndeclaredLoss(link, omitUnstoredParts(read, readStored()), restored)
}

/** Returns the author's descriptions of the data that a `change(…)` drops on purpose. */
export function describeDeclaredLosses({ loses = {} }: Change): string[] {
  return typeof loses === 'string' ? [loses] : Object.values(loses)
}

/** Lists the top-level fields in which `loses` excuses a difference, at any depth. Returns `all` if it covers the whole value. */
export function listFieldsWithDeclaredLoss(link: ShapeLink): Array<OldAndNew<string>> | 'all' {
  const links = withUnionOptions([link])
  if (links.some(each => typeof each.change?.loses === 'string')) return 'all'
  const declaresLoss = ({ change }: ShapeLink): boolean => change?.loses !== undefined
  return links.flatMap(({ change, parts }) =>
    parts.flatMap(({ field, link: inner }) =>
      field &&
      (Object.hasOwn(Object(change?.loses) as object, field.old) || listLinksRecursively(inner).some(declaresLoss))
        ? field
        : []
    )
  )
}

function withUnionOptions(outer: readonly ShapeLink[]): ShapeLink[] {
  const links = new Set(outer)
  for (const { parts } of links) for (const { role, link } of parts) if (role === 'option') links.add(link)
  return [...links]
}

function listDeclaredLosses(links: readonly ShapeLink[]): readonly string[] | 'all' {
  if (links.some(each => typeof each.change?.loses === 'string')) return 'all'
  // An added field can already occur in an old entry, because the old class may have stored it without declaring it. `up` then keeps the
  // stored value.
  return links.flatMap(({ change, notes }) => [
    ...Object.keys({ ...change?.removed, ...change?.added, ...(change?.loses as object | undefined) }),
    ...notes.flatMap(({ kind, field }) => (kind === 'added' ? (field?.new ?? []) : []))
  ])
}

/** @param outer the pairs of old and new types that can apply to the value. A union type can have several such pairs */
function findLostPart(
  outer: readonly ShapeLink[],
  original: unknown,
  restored: unknown,
  listIgnored: typeof listDeclaredLosses
): string | undefined {
  const lost = findPathOfLostValue(original, restored)
  if (lost === undefined || (original === null && outer.some(noLongerAcceptsNull))) return undefined
  const links = withUnionOptions(outer)
  const ignored = listIgnored(links)
  if (ignored === 'all') return undefined
  if (lost === '') return lost
  const parts = links.flatMap(each => each.parts)
  for (const [key, value] of Object.entries(original as PlainObject)) {
    if (ignored.includes(key)) continue
    const step = isObjectWithFields(original) ? `.${key}` : `[${key}]`
    const nested = parts.flatMap(each => (each.step === step || each.role === 'rest' ? each.link : []))
    const below = findLostPart(nested, value, (restored as PlainObject)[key], listIgnored)
    if (below !== undefined) return step + below
  }
  return undefined
}

/** Whether a type has lost `null`, and keeps its other kinds of value. A type that has become a list, for example, can still express "none". */
function noLongerAcceptsNull({ old, new: next }: ShapeLink): boolean {
  const isNull = (shape: ValidatorShape): boolean => shape.kind === 'literal' && shape.name === 'null'
  const [olds, news] = [listUnionOptions(old), listUnionOptions(next)]
  return olds.some(isNull) && news.every(each => !isNull(each) && olds.some(({ kind }) => kind === each.kind))
}
