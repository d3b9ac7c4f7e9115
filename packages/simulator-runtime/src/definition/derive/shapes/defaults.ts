// Two things that a validator does to its input, and that a shape does not show because fingerprints must stay as they are.

import { findPartShape, validateNow } from '../values.js'
import { isOptionalShape, type ValidatorShape } from './shape.js'

interface LibraryFields {
  readonly _zod?: { readonly def: { readonly coerce?: boolean } }
  /** arktype keeps a default at the key, and not at its type. */
  readonly props?: ReadonlyArray<{ readonly key: unknown; readonly default?: unknown }>
}

/** Returns the value that a validator fills in for an absent field of an object or item of a tuple, or `undefined` if it has none. */
export function findDefault(object: ValidatorShape, key: string): unknown {
  const field = findPartShape(object, key)
  if (field === undefined || !isOptionalShape(field)) return undefined
  if (field.source !== undefined) {
    const result = validateNow(field.source.validator, undefined)
    return result.issues === undefined ? result.value : undefined
  }
  const given = (object.source?.validator as LibraryFields | undefined)?.props?.find(each => each.key === key)?.default
  return typeof given === 'function' ? (given as () => unknown)() : given
}

/** Whether a validator converts other types to its own, as `z.coerce.date()` does. */
export function isCoercing({ source }: ValidatorShape): boolean {
  return (source?.validator as LibraryFields | undefined)?._zod?.def.coerce === true
}
