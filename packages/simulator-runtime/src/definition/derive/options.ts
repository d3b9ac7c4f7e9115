// Validates the author's options for a derived upgrade. The TypeScript compiler finds most of these mistakes, but the build does not run it.

import type { Contract } from '../../contract/contract.js'
import type { Change, CollectionChange, StoredTypes } from '../change.js'
import type { DerivedCollectionOptions } from './collections.js'
import {
  findObjectShapesConvertedByField,
  findTypeInUnion,
  isSameValidator,
  type OldAndNew,
  type TypeChange
} from './link.js'
import type { DerivedMethodOptions } from './methods.js'
import { inspectValidator, type ContractShape } from './shapes/inspect.js'
import { listShapesRecursively, type ValidatorShape } from './shapes/shape.js'
import { isObjectWithFields, validateAgainstShape } from './values.js'

/** Validates the options of a derived upgrade. @throws TypeError if an option has the wrong form, or names an unknown method */
export function assertValidDeriveOptions(
  contracts: OldAndNew<Contract>,
  options: DerivedMethodOptions & {
    readonly changes: unknown
    readonly stored?: StoredTypes
    readonly unchanged?: unknown
  }
): void {
  const { changes, stored = {}, unchanged = [], renamed = {}, past = {}, future = {} } = options
  if (!Array.isArray(unchanged) || unchanged.some(each => typeof each !== 'string'))
    throw new TypeError("`unchanged` must be a list of names, such as ['sessions', 'count']")
  if (!Array.isArray(changes) || !changes.every((each?: Partial<Change>) => [each?.from, each?.to].every(isValidator)))
    throw new TypeError('`changes` must be a list of change(Old, New, { … }), each with two validators')
  for (const [name, types] of Object.entries(stored))
    if (!isValidator(types) && !(Array.isArray(types) && types.length === 2 && types.every(isValidator)))
      throw new TypeError(`\`stored.${name}\` must be the old validator, or a list of the old and the new one`)
  if (Object.values(contracts.new.methods).some(each => each.grpc !== undefined))
    throw new TypeError('`changes` cannot inspect gRPC messages: write `future` and `past` with translate(…)')
  for (const [role, methods] of Object.entries({ past, future }))
    if (
      typeof methods !== 'object' ||
      Object.values(methods).some(each => !['function', 'string'].includes(typeof each))
    )
      throw new TypeError(
        `beside \`changes\`, \`${role}\` must have the form { method: (args, ctx) => …, other: 'reason' }`
      )
  const [old, next] = [contracts.old.methods, contracts.new.methods]
  assertKnownNames('`renamed`', Object.keys(renamed), old, 'method of the old contract')
  assertKnownNames('`renamed`', Object.values(renamed), next, 'method of the new contract')
  assertKnownNames('`past`', Object.keys(past), old, 'method of the old contract')
  assertKnownNames('`future`', Object.keys(future), next, 'method of the new contract')
}

/** Validates the option `collections` of a derived upgrade. @throws TypeError if it names an unknown collection, or lacks a direction */
export function assertValidCollectionChanges(
  known: OldAndNew<object>,
  { collections = {}, stored = {} }: DerivedCollectionOptions & { readonly stored?: StoredTypes }
): void {
  const typed = Object.keys(stored).find(name => Object.hasOwn(known.old, name))
  if (typed !== undefined)
    throw new TypeError(`${typed} is a collection, whose type Instar knows: remove \`stored.${typed}\``)
  const namesWith = (option: keyof CollectionChange): string[] =>
    Object.keys(collections).filter(name => collections[name]?.[option] !== undefined)
  const newNames = Object.values(collections).flatMap(each => each.renamed ?? [])
  assertKnownNames(
    '`collections`',
    [...new Set([...namesWith('up'), ...namesWith('renamed')])],
    known.old,
    'collection of `from`'
  )
  assertKnownNames('`collections`', [...namesWith('down'), ...newNames], known.new, 'collection of `to`')
  // oxlint-disable-next-line typescript/unbound-method -- the functions are not called here
  for (const [name, { renamed, up, down }] of Object.entries(collections)) {
    const needs =
      renamed === undefined ? { up: name in known.old, down: name in known.new } : { up: false, down: false }
    const isComplete = (typeof up === 'function') === needs.up && (typeof down === 'function') === needs.down
    if (!isComplete || (renamed ?? up ?? down) === undefined)
      throw new TypeError(
        `\`collections.${name}\` needs either \`renamed\`, or \`up\` for the old collection of that name and \`down\` for the new one`
      )
  }
}

/** Validates each `change(…)` of a derived upgrade. @throws TypeError if a change is incomplete, ambiguous or without effect */
export function assertValidChanges(
  changes: readonly TypeChange[],
  old: readonly ContractShape[],
  stored: StoredTypes = {}
): void {
  const used = listShapesRecursively(
    ...old.flatMap(each => Object.values(each)).flatMap(each => [each.input, each.output]),
    ...Object.values(stored).flatMap(types => [types].flat().slice(0, 1).map(inspectValidator))
  )
  const separate = 'give each type its own validator, with arktype by .describe(…)'
  for (const change of changes) {
    const { name } = change
    if (isSameValidator(change.old, change.new))
      throw new TypeError(`the two types of ${name} are the same: ${separate}`)
    const first = changes.find(each => isSameValidator(each.old, change.old) && isSameValidator(each.new, change.new))
    if (first !== change)
      throw new TypeError(`${first?.name} and ${name} have the same types: merge them, or ${separate}`)
    if (!used.some(each => findTypeInUnion(each, change.old)))
      throw new TypeError(
        `the first type of ${name} occurs neither in the old contract nor in its stored types: pass the old validator first, and not a copy of it`
      )
    assertValidConverter(change)
  }
}

function assertValidConverter(change: TypeChange): void {
  const { name, up, down, renamed = {}, added = {}, removed = {} } = change
  const objects = findObjectShapesConvertedByField({ ...change, change })
  if (objects === undefined && (change.renamed ?? change.added ?? change.removed) !== undefined) {
    const opaque = [change.old, change.new].find(each => each.kind === 'opaque')
    const cause = opaque?.reason ?? 'they are not two objects'
    throw new TypeError(`${name} cannot name fields of its types, because ${cause}: write \`up\` and \`down\``)
  }
  const needsFunctions = objects === undefined || (up ?? down) !== undefined
  if (needsFunctions && (typeof up !== 'function' || typeof down !== 'function'))
    throw new TypeError(`${name} needs both functions, \`up\` and \`down\``)
  const { loses = objects === undefined ? '' : {} } = change
  if (objects === undefined) {
    if (typeof loses !== 'string') throw new TypeError(`${name} converts a whole value: write loses: 'what is lost'`)
    return
  }
  if (!isObjectWithFields(loses) || Object.values(loses).some(each => typeof each !== 'string'))
    throw new TypeError(`\`loses\` of ${name} must name its old fields: write loses: { <field>: 'what is lost' }`)
  assertKnownNames(name, Object.keys(loses), objects.old.fields, 'field of its old type')
  assertKnownNames(
    name,
    [...Object.keys(renamed), ...Object.keys(removed)],
    objects.old.fields,
    'field of its old type'
  )
  assertKnownNames(
    name,
    [...Object.values(renamed), ...Object.keys(added)],
    objects.new.fields,
    'field of its new type'
  )
  const kept = Object.keys(added).find(key => key in objects.old.fields && !(key in { ...renamed, ...removed }))
  if (kept !== undefined)
    throw new TypeError(`${name} adds ${kept}, which its old type has too: convert it with \`up\` and \`down\``)
  for (const [defaults, { fields }] of [
    [added, objects.new],
    [removed, objects.old]
  ] as const)
    for (const [key, value] of Object.entries(defaults)) {
      const problem = validateAgainstShape(fields[key] as ValidatorShape, value)
      if (typeof problem === 'string') throw new TypeError(`${name} has an invalid value for ${key} (${problem})`)
    }
}

function assertKnownNames(option: string, names: readonly string[], known: object, what: string): void {
  for (const [i, name] of names.entries()) {
    if (!Object.hasOwn(known, name))
      throw new TypeError(`${option} names ${name}, which is no ${what}: use one of ${Object.keys(known).join(', ')}`)
    if (names.indexOf(name) < i) throw new TypeError(`${option} names ${name} twice: remove one`)
  }
}

function isValidator(given: unknown): boolean {
  return '~standard' in Object(given)
}
