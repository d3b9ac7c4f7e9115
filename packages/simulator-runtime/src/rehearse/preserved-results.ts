// A pure conversion is a derived upgrade with a derived transform. It changes the form of the data, but not its meaning. So the old
// version's queries must return the same results afterwards, apart from the losses that the authors declare.

import type { DerivedConversion } from '../code/load-code.js'
import { listLinksRecursively, ShapeLinker, type ShapeLink } from '../definition/derive/link.js'
import { pairContractMethods } from '../definition/derive/methods.js'
import { inspectContract } from '../definition/derive/shapes/inspect.js'

/** A method of the old contract whose result a conversion must preserve. */
export interface PreservedResult {
  readonly method: string
  /** The names of the fields that may differ, at any depth of the result. */
  readonly lossyFields: readonly string[]
}

/** Lists the methods whose results a conversion must preserve. A bundle of Instar 0.5.0 makes no such promise, so it has none. */
export function listPreservedResults({
  from,
  to,
  derivation,
  loses = {},
  drops = []
}: DerivedConversion): PreservedResult[] {
  const { declared } = derivation
  if (declared === undefined) return []
  const linker = new ShapeLinker(declared.changes)
  const { methods } = pairContractMethods(
    { old: inspectContract(from), new: inspectContract(to.contract) },
    linker,
    declared
  )
  // A result can have another type than the stored value, and still show its fields. So a declaration covers its name in every type.
  const named = [
    ...linker.changes.flatMap(each =>
      Object.keys({ ...each.removed, ...(typeof each.loses === 'object' && each.loses) })
    ),
    ...drops.flatMap(each => /\.([^.]+)$/.exec(each)?.[1] ?? []),
    ...(derivation.collections ?? []).flatMap(each => listFieldsOfLossyTypes(each.value))
  ]
  return methods
    .filter(({ old, byHand, result }) => !byHand.past && !Object.hasOwn(loses, old) && !hasLossyType(result))
    .map(({ old, result }) => ({
      method: old,
      lossyFields: [...new Set([...named, ...listFieldsOfLossyTypes(result)])]
    }))
}

/** Lists the fields, at any depth, whose type has a change with `loses` for its whole value. */
function listFieldsOfLossyTypes(root: ShapeLink): string[] {
  return listLinksRecursively(root).flatMap(({ parts }) =>
    parts.flatMap(({ field, link }) => (field !== undefined && hasLossyType(link) ? field.old : []))
  )
}

/** Whether a change declares a loss for this whole value, or for its items or options. */
function hasLossyType(link: ShapeLink): boolean {
  const links = new Set([link])
  for (const { parts } of links) for (const each of parts) if (each.field === undefined) links.add(each.link)
  return [...links].some(each => typeof each.change?.loses === 'string')
}
