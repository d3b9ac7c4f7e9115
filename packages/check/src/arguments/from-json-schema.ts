import * as fc from 'fast-check'
import { sampleArbitrary } from './sample-arbitrary.js'

/** The accepted values of a validator, as a JSON schema (draft 2020-12). */
export type ValidatorJsonSchema = Readonly<Record<string, unknown>>

/** Thrown for a schema for which no values can be generated. */
export class UnsupportedSchemaError extends Error {
  override readonly name = 'UnsupportedSchemaError'
}

const letters = ['a', 'b', 'c'] as const
const depthMax = 4

/**
 * Generates values for a schema. The set of values is kept small, because many mistakes show only when several calls use the same value.
 * Some constraints are ignored, so the caller must validate each value.
 *
 * @throws UnsupportedSchemaError
 */
export function createArbitraryFromSchema(
  schema: ValidatorJsonSchema,
  root: ValidatorJsonSchema = schema,
  depth = 0
): fc.Arbitrary<unknown> {
  if ('const' in schema) return fc.constant(schema['const'])
  const choices = schema['enum']
  if (Array.isArray(choices)) return fc.constantFrom(...(choices as unknown[]))
  const reference = schema['$ref']
  if (typeof reference === 'string')
    return createArbitraryFromSchema(resolveReference(root, reference), root, depth + 1)
  const types = Array.isArray(schema['type']) && schema['type'].map((type: unknown) => ({ ...schema, type }))
  const either = schema['anyOf'] ?? schema['oneOf'] ?? types
  if (Array.isArray(either)) return createUnionArbitrary(either as ValidatorJsonSchema[], root, depth)
  switch (schema['type']) {
    case 'null':
      return fc.constant(null)
    case 'boolean':
      return fc.boolean()
    case 'integer':
    case 'number':
      return createNumberArbitrary(schema)
    case 'string':
      return createStringArbitrary(schema)
    case 'array':
      return createArrayArbitrary(schema, root, depth)
    case 'object':
      return createObjectArbitrary(schema, root, depth)
    default:
      throw new UnsupportedSchemaError('its validator does not describe the accepted values')
  }
}

function createUnionArbitrary(
  schemas: readonly ValidatorJsonSchema[],
  root: ValidatorJsonSchema,
  depth: number
): fc.Arbitrary<unknown> {
  const arbitraries = schemas.flatMap(each => {
    // At the depth limit, skip the alternatives that nest further: references, objects and arrays.
    if (depth >= depthMax && ('$ref' in each || each['type'] === 'object' || each['type'] === 'array')) return []
    return [createArbitraryFromSchema(each, root, depth + 1)]
  })
  if (arbitraries.length === 0) throw new UnsupportedSchemaError('its type is infinitely recursive')
  return fc.oneof(...arbitraries)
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

function createArrayArbitrary(
  schema: ValidatorJsonSchema,
  root: ValidatorJsonSchema,
  depth: number
): fc.Arbitrary<unknown[]> {
  const given = schema['prefixItems'] ?? (Array.isArray(schema['items']) ? schema['items'] : [])
  const first = (given as ValidatorJsonSchema[]).map(each => createArbitraryFromSchema(each, root, depth + 1))
  const least = asNumber(schema['minItems']) ?? 0
  const rest = Array.isArray(schema['items']) ? schema['additionalItems'] : schema['items']
  const head = fc
    .integer({ min: Math.min(least, first.length), max: first.length })
    .chain(length => fc.tuple(...first.slice(0, length)))
  if (typeof rest !== 'object' || rest === null) return head
  const most = Math.min(
    (asNumber(schema['maxItems']) ?? Infinity) - first.length,
    Math.max(least - first.length, 0) + 2
  )
  if (depth >= depthMax || most <= 0) return head
  const more = fc.array(createArbitraryFromSchema(rest as ValidatorJsonSchema, root, depth + 1), {
    minLength: Math.max(least - first.length, 0),
    maxLength: most
  })
  return fc.tuple(first.length === 0 ? fc.constant([]) : fc.tuple(...first), more).map(([a, b]) => [...a, ...b])
}

function createObjectArbitrary(
  schema: ValidatorJsonSchema,
  root: ValidatorJsonSchema,
  depth: number
): fc.Arbitrary<object> {
  const properties = (schema['properties'] ?? {}) as Readonly<Record<string, ValidatorJsonSchema>>
  const required = new Set((schema['required'] ?? []) as readonly string[])
  const model: Record<string, fc.Arbitrary<unknown>> = {}
  for (const [name, each] of Object.entries(properties)) {
    if (depth >= depthMax && !required.has(name)) continue
    model[name] = createArbitraryFromSchema(each, root, depth + 1)
  }
  const known = fc.record(model, { requiredKeys: [...required].filter(name => name in model) })
  const more = schema['additionalProperties']
  if (typeof more !== 'object' || more === null || depth >= depthMax) return known.map(toPlainObject)
  const names = schema['propertyNames'] as ValidatorJsonSchema | undefined
  const key =
    names === undefined
      ? fc.constantFrom(...letters)
      : createArbitraryFromSchema({ type: 'string', ...names }, root, depth)
  const entries = fc.dictionary(
    key.map(String),
    createArbitraryFromSchema(more as ValidatorJsonSchema, root, depth + 1),
    {
      maxKeys: 3,
      noNullPrototype: true
    }
  )
  return fc.tuple(entries, known).map(([others, given]) => toPlainObject({ ...others, ...given }))
}

const toPlainObject = (value: object): object => ({ ...value })
