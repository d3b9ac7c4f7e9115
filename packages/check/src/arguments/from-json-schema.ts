import * as fc from 'fast-check'
import { sampleArbitrary } from './sample-arbitrary.js'

/** The accepted values of a validator, as a JSON schema (draft 2020-12). */
export type ValidatorJsonSchema = Readonly<Record<string, unknown>>

/** Thrown for a schema for which no values can be generated. */
export class UnsupportedSchemaError extends Error {
  override readonly name = 'UnsupportedSchemaError'
}

/** A generator, with the number of parts in its largest value. */
interface SizedArbitrary<T = unknown> {
  readonly arbitrary: fc.Arbitrary<T>
  readonly parts: number
}

/** A position in a schema. */
interface Level {
  /** Whether values end here. They then have only their required parts. */
  readonly isLast: boolean
  /** Returns the generator for a schema one level deeper. */
  readonly nest: (schema: ValidatorJsonSchema) => SizedArbitrary
  /** Returns the generator for another schema at this level. */
  readonly repeat: (schema: ValidatorJsonSchema) => SizedArbitrary
}

const letters = ['a', 'b', 'c'] as const
const depthMax = 4
/** The values of a type with shared parts can double with each level, and the check validates a value once for each of its parts. */
const partsMax = 2000
const recordKeysMax = 3

/**
 * Generates values for a schema. The set of values is kept small, because many mistakes show only when several calls use the same value.
 * Some constraints are ignored, so the caller must validate each value. If values could get too large, they have fewer levels of optional
 * parts.
 *
 * @throws UnsupportedSchemaError
 */
export function createArbitraryFromSchema(root: ValidatorJsonSchema): fc.Arbitrary<unknown> {
  for (let lastDepth = depthMax; lastDepth > 0; lastDepth--) {
    const { arbitrary, parts } = createArbitraryToDepth(root, lastDepth)
    if (parts <= partsMax) return arbitrary
  }
  throw new UnsupportedSchemaError(`its values have more than ${partsMax} required parts`)
}

/** Creates one generator for each distinct schema and depth, however many places share that schema. */
function createArbitraryToDepth(root: ValidatorJsonSchema, lastDepth: number): SizedArbitrary {
  const byDepth = Array.from({ length: lastDepth + 1 }, () => new Map<ValidatorJsonSchema, SizedArbitrary | 'begun'>())
  function create(schema: ValidatorJsonSchema, depth: number): SizedArbitrary {
    const known = byDepth[depth] as (typeof byDepth)[number]
    const found = known.get(schema)
    if (found === 'begun') throw new UnsupportedSchemaError('its type is infinitely recursive')
    if (found !== undefined) return found
    known.set(schema, 'begun')
    const created = createForSchema(schema, root, {
      isLast: depth === lastDepth,
      nest: nested => create(nested, Math.min(depth + 1, lastDepth)),
      repeat: other => create(other, depth)
    })
    known.set(schema, created)
    return created
  }
  return create(root, 0)
}

function createForSchema(schema: ValidatorJsonSchema, root: ValidatorJsonSchema, level: Level): SizedArbitrary {
  const simple = (arbitrary: fc.Arbitrary<unknown>): SizedArbitrary => ({ arbitrary, parts: 1 })
  if ('const' in schema) return simple(fc.constant(schema['const']))
  const choices = schema['enum']
  if (Array.isArray(choices)) return simple(fc.constantFrom(...(choices as unknown[])))
  const reference = schema['$ref']
  if (typeof reference === 'string') return level.nest(resolveReference(root, reference))
  const types = Array.isArray(schema['type']) && schema['type'].map((type: unknown) => ({ ...schema, type }))
  const either = schema['anyOf'] ?? schema['oneOf'] ?? types
  if (Array.isArray(either)) return createUnionArbitrary(either as ValidatorJsonSchema[], level)
  switch (schema['type']) {
    case 'null':
      return simple(fc.constant(null))
    case 'boolean':
      return simple(fc.boolean())
    case 'integer':
    case 'number':
      return simple(createNumberArbitrary(schema))
    case 'string':
      return simple(createStringArbitrary(schema))
    case 'array':
      return createArrayArbitrary(schema, level)
    case 'object':
      return createObjectArbitrary(schema, level)
    default:
      throw new UnsupportedSchemaError('its validator does not describe the accepted values')
  }
}

function createUnionArbitrary(schemas: readonly ValidatorJsonSchema[], { isLast, nest }: Level): SizedArbitrary {
  // At the last level, skip the alternatives that nest further: references, objects and arrays.
  const nests = (each: ValidatorJsonSchema) => '$ref' in each || each['type'] === 'object' || each['type'] === 'array'
  const options = schemas.filter(each => !isLast || !nests(each)).map(nest)
  if (options.length === 0) throw new UnsupportedSchemaError('its type nests a union of objects too deeply')
  return {
    arbitrary: fc.oneof(...options.map(each => each.arbitrary)),
    parts: Math.max(...options.map(each => each.parts))
  }
}

function sumParts(parts: readonly SizedArbitrary[]): number {
  return parts.reduce((sum, each) => sum + each.parts, 1)
}

function resolveReference(root: ValidatorJsonSchema, reference: string): ValidatorJsonSchema {
  let found: unknown = root
  for (const part of reference.replace(/^#\/?/, '').split('/').filter(Boolean)) {
    found = (found as Record<string, unknown> | undefined)?.[part.replaceAll('~1', '/').replaceAll('~0', '~')]
  }
  if (typeof found !== 'object' || found === null)
    throw new UnsupportedSchemaError(`the reference ${reference} does not exist in the schema`)
  return found as ValidatorJsonSchema
}

const asNumber = (value: unknown): number | undefined => (typeof value === 'number' ? value : undefined)

function createNumberArbitrary(schema: ValidatorJsonSchema): fc.Arbitrary<number> {
  const step = asNumber(schema['multipleOf']) ?? 1
  const lower = asNumber(schema['minimum']) ?? (asNumber(schema['exclusiveMinimum']) ?? -Infinity) + step
  const upper = asNumber(schema['maximum']) ?? (asNumber(schema['exclusiveMaximum']) ?? Infinity) - step
  const fit = [1, 2, 3, 0, -1].map(each => each * step).filter(each => each >= lower && each <= upper)
  if (fit.length > 3) {
    return fc.oneof({ weight: 4, arbitrary: fc.constantFrom(...fit.slice(0, 3)) }, fc.constantFrom(...fit.slice(3)))
  }
  if (fit.length > 0) return fc.constantFrom(...fit)
  const first = Number.isFinite(lower) ? Math.ceil(lower / step) * step : Math.floor(upper / step) * step
  const around = [0, 1, 2].map(each => first + (Number.isFinite(lower) ? each : -each) * step)
  return fc.constantFrom(...around.filter(each => each <= upper && each >= lower))
}

const samplesByFormat: Readonly<Record<string, readonly string[]>> = {
  'date-time': ['2026-01-01T00:00:00Z', '2026-01-02T00:00:00Z'],
  date: ['2026-01-01', '2026-01-02'],
  email: ['a@example.org', 'b@example.org'],
  uri: ['https://example.org/a', 'https://example.org/b'],
  uuid: ['6f0f6a5e-3c8e-4d51-9c4f-0d5b8a4c1a01', '6f0f6a5e-3c8e-4d51-9c4f-0d5b8a4c1a02']
}

function createStringArbitrary(schema: ValidatorJsonSchema): fc.Arbitrary<string> {
  const known = samplesByFormat[String(schema['format'])]
  if (known !== undefined) return fc.constantFrom(...known)
  const least = Math.max(asNumber(schema['minLength']) ?? 0, 1)
  const most = asNumber(schema['maxLength']) ?? Infinity
  const plainTexts = letters.map(letter => letter.repeat(least).slice(0, most))
  if (typeof schema['pattern'] === 'string') {
    try {
      const pattern = new RegExp(schema['pattern'])
      if (plainTexts.every(text => pattern.test(text))) return fc.constantFrom(...plainTexts)
      const texts = sampleArbitrary(fc.stringMatching(pattern), 200, 1)
      const fitting = new Set(texts.filter(text => text.length >= least && text.length <= most))
      return fc.constantFrom(...[...fitting].slice(0, letters.length))
    } catch {
      // No text could be generated from the pattern. If the schema also has a `format`, fall back to plain letters, which the validator may
      // still accept.
      if (schema['format'] === undefined)
        throw new UnsupportedSchemaError(`no text can be generated for the pattern ${schema['pattern']}`)
    }
  }
  return fc.constantFrom(...plainTexts)
}

function createArrayArbitrary(schema: ValidatorJsonSchema, { isLast, nest }: Level): SizedArbitrary<unknown[]> {
  const given = schema['prefixItems'] ?? (Array.isArray(schema['items']) ? schema['items'] : [])
  const items = (given as ValidatorJsonSchema[]).map(nest)
  const first = items.map(each => each.arbitrary)
  const least = asNumber(schema['minItems']) ?? 0
  const rest = Array.isArray(schema['items']) ? schema['additionalItems'] : schema['items']
  const head = {
    arbitrary: fc
      .integer({ min: Math.min(least, first.length), max: first.length })
      .chain(length => fc.tuple(...first.slice(0, length))),
    parts: sumParts(items)
  }
  if (typeof rest !== 'object' || rest === null) return head
  const minLength = Math.max(least - first.length, 0)
  const maxLength = Math.min((asNumber(schema['maxItems']) ?? Infinity) - first.length, minLength + 2)
  if (isLast || maxLength <= 0) return head
  const item = nest(rest as ValidatorJsonSchema)
  const more = fc.array(item.arbitrary, { minLength, maxLength })
  return {
    arbitrary: fc.tuple(first.length === 0 ? fc.constant([]) : fc.tuple(...first), more).map(([a, b]) => [...a, ...b]),
    // A list of simple values, such as a vector, is as long as the author has written. It does not multiply.
    parts: head.parts + (item.parts === 1 ? Math.min(maxLength, 2) : maxLength * item.parts)
  }
}

function createObjectArbitrary(schema: ValidatorJsonSchema, { isLast, nest, repeat }: Level): SizedArbitrary<object> {
  const properties = (schema['properties'] ?? {}) as Readonly<Record<string, ValidatorJsonSchema>>
  const required = new Set((schema['required'] ?? []) as readonly string[])
  const fields = Object.entries(properties)
    .filter(([name]) => !isLast || required.has(name))
    .map(([name, each]) => [name, nest(each)] as const)
  const model = Object.fromEntries(fields.map(([name, each]) => [name, each.arbitrary]))
  const known = fc.record(model, { requiredKeys: [...required].filter(name => name in model) })
  const parts = sumParts(fields.map(([, each]) => each))
  const more = schema['additionalProperties']
  if (typeof more !== 'object' || more === null || isLast) return { arbitrary: known.map(toPlainObject), parts }
  const names = schema['propertyNames'] as ValidatorJsonSchema | undefined
  const key = names === undefined ? fc.constantFrom(...letters) : repeat({ type: 'string', ...names }).arbitrary
  const value = nest(more as ValidatorJsonSchema)
  const entries = fc.dictionary(key.map(String), value.arbitrary, { maxKeys: recordKeysMax, noNullPrototype: true })
  return {
    arbitrary: fc.tuple(entries, known).map(([others, given]) => toPlainObject({ ...others, ...given })),
    parts: parts + recordKeysMax * value.parts
  }
}

const toPlainObject = (value: object): object => ({ ...value })
