// The normal form of a type consists of its shape and its details. It does not depend on the release of the validation library, on
// descriptions, or on the order of fields, options and rules. It omits rules in code, such as `refine`, which cannot be compared.

import {
  customConditionDescription,
  expandUnion,
  listUnionOptions,
  mapNestedShapes,
  mergeConstraints,
  normalisationDescription,
  type ValidatorShape
} from '@instar/simulator-runtime/shapes'
import { computeNativeSha256 } from '../file-hashes.js'
import { readArktypeDetails } from './arktype-details.js'
import type { Validator, ValidatorDetails } from './details.js'
import { hashJsonSchema, type JsonSchemaHash } from './json-schema.js'
import { readValibotDetails } from './valibot-details.js'
import { readZodDetails } from './zod-details.js'

/** The details of a validator in a form that can be sent as JSON. */
export interface DetailsSummary extends Omit<ValidatorDetails, 'furtherTypes'> {
  /** A hash of the normal forms of the further types. */
  readonly furtherTypes?: string
  /** Present for a validator that cannot be inspected, and for the types that such a validator may replace. */
  readonly schema?: JsonSchemaHash | undefined
}

/** A recursive type is unrolled to this depth. Deeper parts of any type are not in its normal form, nor in a contract's fingerprint. */
export const normalFormDepthMax = 32
const readers: Readonly<Record<string, (validator: Validator, shape: ValidatorShape) => ValidatorDetails>> = {
  zod: readZodDetails,
  valibot: readValibotDetails,
  arktype: readArktypeDetails
}
const detailsCache = new WeakMap<ValidatorShape, ValidatorDetails & Pick<DetailsSummary, 'schema'>>()
const hashesByDepth = new WeakMap<ValidatorShape, string[]>()

/** Returns the SHA-256 hash of the normal form of a type. It runs the author's functions for default values. */
export function hashNormalForm(shape: ValidatorShape, depth = 0): string {
  if (depth > normalFormDepthMax) return ''
  const known = hashesByDepth.get(shape) ?? []
  hashesByDepth.set(shape, known)
  return (known[depth] ??= hashJson(toNormalForm(shape, nested => hashNormalForm(nested, depth + 1))))
}

/** Whether a type has a part that occurs only below the depth of its normal form. A change of that part keeps the hash. */
export function exceedsNormalForm(root: ValidatorShape): boolean {
  const depths = new Map([[root, 0]])
  for (const [shape, depth] of depths) {
    if (depth > normalFormDepthMax) return true
    for (const option of listUnionOptions(shape))
      mapNestedShapes(option, nested => {
        if (!depths.has(nested)) depths.set(nested, depth + 1)
        return nested
      })
  }
  return false
}

/** Returns the details of a shape's validator. If the shape comes from another process, returns the details that were sent with it. */
export function summarizeDetails(shape: ValidatorShape & { readonly details?: DetailsSummary }): DetailsSummary {
  const { furtherTypes = [], ...details } = readDetails(shape)
  const further = furtherTypes.length > 0 && { furtherTypes: hashJson(furtherTypes.map(each => hashNormalForm(each))) }
  return shape.details ?? { ...details, ...further }
}

/** Reads the details of a shape's validator. */
export function readDetails(shape: ValidatorShape): ValidatorDetails & Pick<DetailsSummary, 'schema'> {
  const validator = shape.source?.validator
  if (validator === undefined) return { options: [] }
  let details = detailsCache.get(shape)
  if (details !== undefined) return details
  const { vendor } = validator['~standard']
  try {
    details = readers[vendor]?.(validator, shape) ?? { options: [] }
  } catch {
    // The validator has other internals than the reader expects, as in zod 3. Its shape is then opaque, or the samples compare it.
    details = { options: [] }
  }
  if (shape.kind === 'opaque' && !details.furtherTypes?.length)
    details = { ...details, schema: hashJsonSchema(validator, { withIdentity: true }) }
  detailsCache.set(shape, details)
  return details
}

function toNormalForm(shape: ValidatorShape, hash: (nested: ValidatorShape) => string): unknown {
  const describeRules = (shapes: readonly ValidatorShape[]): unknown => {
    const { min, max, rules = [] } = mergeConstraints(shapes)
    const details = shapes.map(readDetails)
    return [
      [min, max],
      toSet(rules.filter(each => each !== customConditionDescription && each !== normalisationDescription)),
      toSet(details.flatMap(each => each.options.map(option => option.text))),
      toSet(details.flatMap(each => Object.entries(each.defaults ?? {}))),
      toSet(details.flatMap(each => each.schema?.identity ?? each.furtherTypes?.map(hash) ?? []))
    ]
  }
  const describeParts = (option: ValidatorShape): unknown => {
    if (option.kind === 'list') return [option.items.map(hash), option.rest && hash(option.rest)]
    if (option.kind !== 'object') return 'name' in option && option.name
    const { fields, keys, rest, isStrict = false } = option
    const hashed = Object.entries(fields).map(([name, field]) => [name, hash(field)])
    return [toSet(hashed), keys && hash(keys), rest && hash(rest), isStrict]
  }
  const { unions = [], options = [] } = Object.groupBy(expandUnion(shape), each =>
    each.kind === 'union' ? 'unions' : 'options'
  )
  return [describeRules(unions), toSet(options.map(each => [each.kind, describeRules([each]), describeParts(each)]))]
}

function toSet(values: readonly unknown[]): string[] {
  return [...new Set(values.map(each => JSON.stringify(each)))].sort()
}

/** Returns the SHA-256 hash of a value's JSON. */
export function hashJson(value: unknown): string {
  return computeNativeSha256(new TextEncoder().encode(JSON.stringify(value)))
}
