// A validator that accepts `undefined` may still demand that its key is present, as `z.unknown()` does since zod 4.4. A shape does not
// show that, because fingerprints must stay as they are.

import type { StandardSchemaV1 } from '@standard-schema/spec'
import { isOptionalShape, type ShapeOfKind, type ValidatorShape } from './shape.js'

interface LibraryFields {
  readonly _zod?: {
    readonly def: { readonly type: string }
    readonly optin?: string
    readonly version: { readonly major: number; readonly minor: number }
  }
  readonly type?: string
  readonly fallback?: unknown
  readonly pipe?: unknown
}

/** Whether a value of an object or a list type may lack the field or the item with this key. */
export function mayBeAbsent(container: ShapeOfKind<'object' | 'list'>, key: string | number): boolean {
  const part = new Map(listDeclaredParts(container)).get(String(key))
  return part === undefined || (isOptionalShape(part) && !listRequiredKeys(container).includes(String(key)))
}

/** Lists the keys of the fields or items that must be present, although their types accept `undefined`. */
export function listRequiredKeys(shape: ValidatorShape): readonly string[] {
  if (shape.source === undefined) return shape.requiredKeys ?? []
  return listDeclaredParts(shape)
    .filter(([, part]) => isOptionalShape(part) && part.source && demandsKey(part.source.validator, shape))
    .map(([key]) => key)
}

function listDeclaredParts(shape: ValidatorShape): Array<[string, ValidatorShape]> {
  if (shape.kind === 'object') return Object.entries(shape.fields)
  return shape.kind === 'list' ? Object.entries(shape.items) : []
}

function demandsKey(validator: StandardSchemaV1, container: ValidatorShape): boolean {
  const { _zod: zod, type = '', fallback, pipe } = validator as LibraryFields
  if (zod !== undefined)
    return (
      zod.optin === undefined && (zod.version.major > 4 || zod.version.minor >= 4 || zod.def.type === 'nonoptional')
    )
  // In arktype, the key is optional and not its type. The reader wraps such a type in a shape that has no validator.
  if (validator['~standard'].vendor !== 'valibot') return true
  const isOptional = ['optional', 'exact_optional', 'nullish'].includes(type) || fallback !== undefined
  // valibot validates an absent item of a tuple as `undefined`, which only a further rule can refuse.
  return !isOptional && (container.kind === 'object' || type === 'non_optional' || pipe !== undefined)
}
