// Lists how the methods and types of two contracts and their collections differ, for the plan of a release. Unlike `differences.ts`, it also lists the
// differences that a `change(…)` covers, and says what that change does.

import type { Change, StoredTypes } from '../change.js'
import { pairCollections, type DerivedCollectionOptions } from './collections.js'
import { listLinksRecursively, resolveNameInNewVersion, ShapeLinker, type OldAndNew, type ShapeLink } from './link.js'
import type { ContractShape } from './shapes/inspect.js'
import { formatLiteral, formatShape } from './shapes/shape.js'
import { linkStoredTypes } from './stored.js'

/** One line of the diff of two contracts. */
export interface ContractDiffLine {
  /** A sign and a phrase, such as `+ method search` or `~ field text becomes title`. */
  readonly text: string
  /** The old names of the methods whose arguments or results have this difference. Empty for a line about a method itself. */
  readonly methods: readonly string[]
  /** The collections, and the names in `stored`, whose entries have this difference. */
  readonly stored: readonly string[]
}

/** The options of a derived upgrade that explain how its contracts differ. */
export interface DeclaredChanges extends DerivedCollectionOptions {
  readonly changes?: readonly Change[]
  readonly renamed?: Readonly<Record<string, string>>
  readonly stored?: StoredTypes
  readonly unchanged?: readonly string[]
}

/** Returns the diff of two contracts: first the methods and the collections, and then their types. It leaves out validators that cannot be inspected. */
export function diffContractShapes(
  contracts: OldAndNew<ContractShape>,
  collections: OldAndNew<ContractShape>,
  declared: DeclaredChanges = {}
): ContractDiffLine[] {
  const { changes, renamed = {}, stored = {} } = declared
  const linker = new ShapeLinker(changes)
  const lines = new Map<string, { methods: Set<string>; stored: Set<string> }>()
  const add = (text: string) => lines.get(text) ?? lines.set(text, { methods: new Set(), stored: new Set() }).get(text)
  const roots: Array<{ name: string; link: ShapeLink; subject: string }> = []
  const unpaired = new Map(Object.entries(contracts.new))
  for (const [name, old] of Object.entries(contracts.old)) {
    const newName = resolveNameInNewVersion(renamed, name) ?? ''
    const next = unpaired.get(newName)
    unpaired.delete(newName)
    if (next === undefined) {
      add(`- method ${name}`)
      continue
    }
    if (newName !== name) add(`~ method ${name} becomes ${newName}`)
    if (next.kind !== old.kind) add(`~ method ${name} becomes a ${next.kind}`)
    if (next.route !== old.route) add(`~ method ${name} gets the route ${next.route ?? 'of an ordinary call'}`)
    roots.push({ name, link: linker.link(old.input, next.input), subject: argumentsSubject })
    roots.push({ name, link: linker.link(old.output, next.output), subject: 'the result' })
  }
  for (const name of unpaired.keys()) add(`+ method ${name}`)
  const { pairs } = pairCollections(collections, linker, declared)
  for (const text of describeCollections(collections, pairs, declared)) add(text)
  for (const { name, link, subject } of roots)
    for (const text of describeType(link, subject)) add(text)?.methods.add(name)
  for (const { old: name, key, value } of pairs)
    for (const text of [...describeType(key, 'the key'), ...describeType(value, 'the value')])
      add(text)?.stored.add(name)
  const known = listLinksRecursively(...roots.map(each => each.link), ...pairs.map(each => each.value))
  for (const { name, link } of linkStoredTypes(stored, linker, known))
    for (const text of describeType(link, 'the value')) add(text)?.stored.add(name)
  return [...lines].map(([text, places]) => ({ text, methods: [...places.methods], stored: [...places.stored] }))
}

/** Describes the collections that are new, gone, renamed, or converted by hand. */
function describeCollections(
  shapes: OldAndNew<ContractShape>,
  pairs: ReadonlyArray<OldAndNew<string>>,
  { collections = {} }: DeclaredChanges
): string[] {
  const unpaired = (side: keyof typeof shapes) =>
    Object.keys(shapes[side]).filter(name => !pairs.some(each => each[side] === name))
  const [gone, come] = [unpaired('old'), unpaired('new')]
  return [
    ...gone.map(name =>
      collections[name]?.up === undefined
        ? `- collection ${name}`
        : `${come.includes(name) ? '~' : '-'} collection ${name}: your function converts its entries`
    ),
    ...pairs.flatMap(each => (each.old === each.new ? [] : `~ collection ${each.old} becomes ${each.new}`)),
    ...come.filter(name => collections[name]?.up === undefined).map(name => `+ collection ${name}`)
  ]
}

const argumentsSubject = 'the list of arguments'

/** Describes the differences in a type and in its parts. @param subject the name of the type in the text, such as `field title` */
function describeType(link: ShapeLink, subject: string, seen = new Set<ShapeLink>()): string[] {
  if (seen.has(link)) return []
  const toSubject = (step: string | undefined, field?: string): string => {
    if (field !== undefined) return `field ${field}`
    const [, index] = /^\[(\d+)\]$/.exec(step ?? '') ?? []
    return subject === argumentsSubject && index !== undefined ? `argument ${Number(index) + 1}` : subject
  }
  // A changed condition in code is expected where the author converts the type.
  const notes = link.notes.filter(each => each.kind !== 'opaque' && !each.field && !(each.isInCode && link.change))
  const isConvertedAsWhole = link.change !== undefined && link.parts.length + link.notes.length === 0
  const own = [
    ...describeFields(link),
    ...notes.map(({ kind, step, what }) =>
      kind === 'added' && toSubject(step) !== subject
        ? `+ ${toSubject(step)}, optional`
        : `~ ${toSubject(step)} ${what}`
    )
  ]
  // Keep `seen` for types with parts. One simple type, such as an id, can be the type of several fields.
  if (link.parts.length > 0) seen.add(link)
  const nested = link.parts.flatMap(part => describeType(part.link, toSubject(part.step, part.field?.new), seen))
  if (own.length + nested.length > 0 || link.change?.up === undefined) return [...own, ...nested]
  const [old, next] = [formatShape(link.old), formatShape(link.new)]
  return [`~ ${subject} is converted${isConvertedAsWhole && old !== next ? ` from ${old} to ${next}` : ''}`]
}

/** Describes the fields that only one of two object types has under the same name. */
function describeFields({ change, notes, parts }: ShapeLink): string[] {
  const { added = {}, removed = {}, up } = change ?? {}
  const gone = notes.flatMap(each => each.field?.old ?? [])
  const come = notes.flatMap(({ kind, field }) =>
    field?.new === undefined ? [] : { key: field.new, isOptional: kind === 'added' }
  )
  const isComputed = up !== undefined && gone.length > 0 && come.length > 0
  const computed = `~ ${gone.length === 1 ? 'field' : 'fields'} ${gone.join(' and ')} ${gone.length === 1 ? 'becomes' : 'become'} ${come.map(each => each.key).join(' and ')}`
  return [
    ...parts.flatMap(({ field }) =>
      field && field.old !== field.new ? `~ field ${field.old} becomes ${field.new}` : []
    ),
    ...(isComputed ? [computed] : gone.map(key => `- field ${key}`)),
    ...Object.keys(removed).map(key => `- field ${key}`),
    ...(isComputed ? [] : come.map(({ key, isOptional }) => `+ field ${key}${isOptional ? ', optional' : ''}`)),
    ...Object.entries(added).map(([key, value]) => `+ field ${key}, which is ${formatDefault(value)} in old values`)
  ]
}

function formatDefault(value: unknown): string {
  if (typeof value !== 'object' || value === null) return formatLiteral(value)
  return JSON.stringify(value, (_, part: unknown) => (typeof part === 'bigint' ? formatLiteral(part) : part))
}
