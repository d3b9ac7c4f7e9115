import type { StandardSchemaV1 } from '@standard-schema/spec'

/** The name under which each library's copy of a validator holds the revision. */
const key = 'instarRevision'

/** The parts of a zod, valibot or arktype validator that hold a revision. */
interface RevisedValidator extends StandardSchemaV1 {
  readonly [key]?: number
  readonly _zod: { readonly def: { readonly [key]?: number } }
  readonly meta: { readonly [key]?: number }
  clone(definition: object, options: { readonly parent: true }): StandardSchemaV1
  configure(meta: object): StandardSchemaV1
}

/**
 * Returns a copy of a validator that accepts the same values, but counts as another type. Use it if the meaning of a type changes and its
 * shape does not, as from dollars to cents. The number is part of the contract's identity, so peers and clients can tell the two types
 * apart. A type without a revision has revision 1.
 *
 * @param number a whole number from 2 up. Raise it whenever the meaning changes again
 * @param validator a validator of zod 4, `zod/mini`, valibot or arktype
 * @throws TypeError for another number or library
 */
export function revision<Validator extends StandardSchemaV1>(number: number, validator: Validator): Validator {
  if (!Number.isSafeInteger(number) || number < 2)
    throw new TypeError('`revision` takes a whole number from 2 up, and then the validator: revision(2, z.number())')
  const original = validator as unknown as RevisedValidator
  const library = validator['~standard'].vendor
  if ('_zod' in validator) return original.clone(withRevision(original._zod.def, number), { parent: true }) as Validator
  if (library === 'valibot') return withRevision(validator, number)
  if (library === 'arktype') return original.configure({ [key]: number }) as Validator
  throw new TypeError('`revision` works only with zod 4, valibot and arktype: rename the field instead')
}

/** Returns the number that {@link revision} has given to a validator, or to the validator from which it was made. */
export function revisionOfValidator(validator: StandardSchemaV1): number | undefined {
  const revised: Partial<RevisedValidator> = validator
  return (revised._zod?.def ?? revised.meta ?? revised)[key]
}

/** Copies getters without calling them, because a getter of a recursive type may refer to a validator that does not exist yet. */
function withRevision<T extends object>(original: T, number: number): T {
  const own = { value: number, enumerable: true, configurable: true, writable: true }
  return Object.defineProperties({}, { ...Object.getOwnPropertyDescriptors(original), [key]: own }) as T
}
