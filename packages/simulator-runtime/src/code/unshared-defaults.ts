// A validator can put the same object into each of its results, as zod does with the list in `default({ notes: [] })`. A method that changes
// its argument would then change the default, for all later callers and for each collection of that type.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import { findDefault } from '../definition/derive/shapes/defaults.js'
import { listShapesRecursively, type ValidatorShape } from '../definition/derive/shapes/shape.js'
import { andThen, listDeclaredKeys, type PlainObject } from '../definition/derive/values.js'
import { replaceValidate } from './validate.js'

type Standard = StandardSchemaV1['~standard']

/** Returns a validator whose results share no default with each other. Most types have no such default, and keep their validator. */
export function unshareDefaults(standard: Standard, shape: ValidatorShape): Standard {
  const shared = new Set<unknown>()
  for (const part of listShapesRecursively(shape))
    for (const key of listDeclaredKeys(part))
      collectShared(tryToFindDefault(part, key), tryToFindDefault(part, key), shared)
  if (shared.size === 0) return standard
  return replaceValidate(standard, value =>
    andThen(standard.validate(value), result => (result.issues ? result : { value: copyShared(result.value, shared) }))
  )
}

function tryToFindDefault(shape: ValidatorShape, key: string): unknown {
  try {
    return findDefault(shape, key)
  } catch {
    // The validator is asynchronous, or its default needs a real call. A function returns a new value each time.
    return undefined
  }
}

/** Collects the outermost objects that two results have in common. It leaves out instances of the author's classes, which it cannot copy. */
function collectShared(first: unknown, second: unknown, shared: Set<unknown>): void {
  if (first === second) {
    if (isContainer(first) || first instanceof Date || first instanceof Uint8Array) shared.add(first)
  } else if (isContainer(first) && isContainer(second)) {
    for (const key in first) collectShared(first[key], second[key], shared)
  }
}

function copyShared(value: unknown, shared: ReadonlySet<unknown>, isShared = shared.has(value)): unknown {
  if (isShared && value instanceof Date) return new Date(value)
  if (isShared && value instanceof Uint8Array) return Uint8Array.prototype.slice.call(value)
  if (!isContainer(value)) return value
  const copyContainer = () => (Array.isArray(value) ? [...(value as unknown[])] : { ...value }) as PlainObject
  let copy = isShared ? copyContainer() : undefined
  for (const key in value) {
    const part = copyShared(value[key], shared, isShared || shared.has(value[key]))
    if (!Object.is(part, value[key])) (copy ??= copyContainer())[key] = part
  }
  return copy ?? value
}

function isContainer(value: unknown): value is PlainObject {
  return (
    Array.isArray(value) ||
    (typeof value === 'object' && value !== null && Object.getPrototypeOf(value) === Object.prototype)
  )
}
