// Some things that a validator does to its input, and that a shape does not show because fingerprints must stay as they are.

import { findPartShape, isObjectWithFields, validateNow } from '../values.js'
import { isOptionalShape, type ValidatorShape } from './shape.js'

interface LibraryFields {
  readonly _zod?: { readonly def: { readonly type: string; readonly coerce?: boolean } }
  /** valibot has these three. */
  readonly type?: string
  readonly default?: unknown
  readonly fallback?: unknown
  /** arktype keeps a default at the key or the position, and not at its type. */
  readonly props?: ReadonlyArray<{ readonly key: unknown; readonly default?: unknown }>
  readonly structure?: { readonly sequence?: { readonly tuple: ReadonlyArray<{ readonly default?: unknown }> } }
}

/** Lists the keys for which {@link findDefault} may have a value. */
export function listDefaultKeys(shape: ValidatorShape): string[] {
  if (shape.kind === 'list') return Object.keys(shape.items)
  return shape.kind === 'object' ? Object.keys({ ...shape.fields, ...fillRecord(shape) }) : []
}

/** Returns the value that a validator fills in for an absent field of an object or item of a tuple, or `undefined` if it has none. */
export function findDefault(object: ValidatorShape, key: string): unknown {
  const field = findPartShape(object, key)
  if (field === undefined || !isOptionalShape(field)) return undefined
  const { props, structure } = fieldsOf(object)
  if (field.source !== undefined && fieldsOf(field).type !== 'exact_optional') return parse(field, undefined)
  const owner = field.source
    ? fieldsOf(field)
    : (props?.find(each => each.key === key) ?? structure?.sequence?.tuple[Number(key)])
  const given = typeof owner?.default === 'function' ? (owner.default as () => unknown)() : owner?.default
  // These libraries validate a default, which fills in the defaults of its parts.
  return given === undefined || field.kind !== 'union' ? given : (parse(field.options[0], given) ?? given)
}

/** Whether a validator can return a value of its own in place of its input. arktype cannot share one, because it demands a function. */
export function hasOwnValue(shape: ValidatorShape): boolean {
  const { _zod: zod, default: given, fallback } = fieldsOf(shape)
  if (zod !== undefined) return ['default', 'prefault', 'catch'].includes(zod.def.type)
  return shape.source?.validator['~standard'].vendor === 'valibot' && (given ?? fallback) !== undefined
}

/** A record of zod whose keys are an enum gets each key, if its values have a default. */
function fillRecord(shape: ValidatorShape & { readonly kind: 'object' }): object {
  const filled = shape.keys && shape.rest && isOptionalShape(shape.rest) ? parse(shape, {}) : undefined
  return isObjectWithFields(filled) ? filled : {}
}

function parse(shape: ValidatorShape | undefined, value: unknown): unknown {
  const result = shape?.source && validateNow(shape.source.validator, value)
  return result?.issues === undefined ? result?.value : undefined
}

function fieldsOf({ source }: ValidatorShape): LibraryFields {
  return (source?.validator ?? {}) as LibraryFields
}

/** Whether a validator converts other types to its own, as `z.coerce.date()` does. */
export function isCoercing(shape: ValidatorShape): boolean {
  return fieldsOf(shape)._zod?.def.coerce === true
}
