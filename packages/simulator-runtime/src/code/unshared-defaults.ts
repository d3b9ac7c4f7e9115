// A validator can put the same object into each of its results, as zod does with the list in `default({ notes: [] })`. A method that changes
// its argument would then change the default, for all later callers and for each collection of that type.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import { hasOwnValue } from '../definition/derive/shapes/defaults.js'
import { listShapesRecursively, listUnionOptions, type ValidatorShape } from '../definition/derive/shapes/shape.js'
import { andThen, type PlainObject } from '../definition/derive/values.js'
import { replaceValidate } from './validate.js'

type Standard = StandardSchemaV1['~standard']

/** Returns a validator whose results share no default with each other. Most types have no default that can change, and keep their validator. */
export function unshareDefaults(standard: Standard, shape: ValidatorShape): Standard {
  const mayShare = listShapesRecursively(shape).some(
    part => hasOwnValue(part) && !listUnionOptions(part).every(isPrimitive)
  )
  if (!mayShare) return standard
  return replaceValidate(standard, value =>
    andThen(standard.validate(value), result => (result.issues ? result : { value: copyPlainParts(result.value) }))
  )
}

function isPrimitive(shape: ValidatorShape): boolean {
  return shape.kind === 'literal' || (shape.kind === 'scalar' && ['string', 'number', 'bigint'].includes(shape.name))
}

/** It leaves the instances of an author's classes as they are, because only the author knows how to copy them. */
function copyPlainParts(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return value.map(copyPlainParts)
  if (value instanceof Date) return new Date(value)
  if (Object.getPrototypeOf(value) !== Object.prototype) return value
  const copy: PlainObject = { ...value }
  for (const key in copy) copy[key] = copyPlainParts(copy[key])
  return copy
}
