import fc from 'fast-check'

/** The accepted values of a validator, as a JSON schema (draft 2020-12). */
export type JsonSchema = Readonly<Record<string, unknown>>

/** Thrown for a schema for which no values can be generated. */
export class NotDerivable extends Error {
  override readonly name = 'NotDerivable'
}

const letters = ['a', 'b', 'c'] as const
const depthMax = 4

/**
 * Generates values for a schema. The set of values is kept small, because many mistakes show only when several calls use the same value.
 * Some constraints are ignored, so the caller must validate each value.
 *
 * @throws NotDerivable
 */
export function arbitraryOf(schema: JsonSchema, root: JsonSchema = schema, depth = 0): fc.Arbitrary<unknown> {
  if ('const' in schema) return fc.constant(schema['const'])
  const choices = schema['enum']
  if (Array.isArray(choices)) return fc.constantFrom(...(choices as unknown[]))
  const reference = schema['$ref']
  if (typeof reference === 'string') return arbitraryOf(resolve(root, reference), root, depth + 1)
  const types = Array.isArray(schema['type']) && schema['type'].map((type: unknown) => ({ ...schema, type }))
  const either = schema['anyOf'] ?? schema['oneOf'] ?? types
  if (Array.isArray(either)) return oneOf(either as JsonSchema[], root, depth)
  switch (schema['type']) {
    case 'null':
      return fc.constant(null)
    case 'boolean':
      return fc.boolean()
    case 'integer':
    case 'number':
      return numbers(schema)
    case 'string':
      return strings(schema)
    case 'array':
      return arrays(schema, root, depth)
    case 'object':
      return objects(schema, root, depth)
    default:
      throw new NotDerivable('its validator does not describe the accepted values')
  }
}

function oneOf(schemas: readonly JsonSchema[], root: JsonSchema, depth: number): fc.Arbitrary<unknown> {
  const arbitraries = schemas.flatMap(each => {
    // At the depth limit, skip the alternatives that nest further: references, objects and arrays.
    if (depth >= depthMax && ('$ref' in each || each['type'] === 'object' || each['type'] === 'array')) return []
    return [arbitraryOf(each, root, depth + 1)]
  })
  if (arbitraries.length === 0) throw new NotDerivable('its type is infinitely recursive')
  return fc.oneof(...arbitraries)
}

function resolve(root: JsonSchema, reference: string): JsonSchema {
  let found: unknown = root
  for (const part of reference.replace(/^#\/?/, '').split('/').filter(Boolean)) {
    found = (found as Record<string, unknown> | undefined)?.[part.replaceAll('~1', '/').replaceAll('~0', '~')]
  }
  if (typeof found !== 'object' || found === null)
    throw new NotDerivable(`the reference ${reference} does not exist in the schema`)
  return found as JsonSchema
}

const number = (value: unknown): number | undefined => (typeof value === 'number' ? value : undefined)

function numbers(schema: JsonSchema): fc.Arbitrary<number> {
  const step = number(schema['multipleOf']) ?? 1
  const lower = number(schema['minimum']) ?? (number(schema['exclusiveMinimum']) ?? -Infinity) + step
  const upper = number(schema['maximum']) ?? (number(schema['exclusiveMaximum']) ?? Infinity) - step
  const fit = [1, 2, 3, 0, -1].map(each => each * step).filter(each => each >= lower && each <= upper)
  if (fit.length > 3) {
    return fc.oneof({ weight: 4, arbitrary: fc.constantFrom(...fit.slice(0, 3)) }, fc.constantFrom(...fit.slice(3)))
  }
  if (fit.length > 0) return fc.constantFrom(...fit)
  const first = Number.isFinite(lower) ? Math.ceil(lower / step) * step : Math.floor(upper / step) * step
  const around = [0, 1, 2].map(each => first + (Number.isFinite(lower) ? each : -each) * step)
  return fc.constantFrom(...around.filter(each => each <= upper && each >= lower))
}

const formats: Readonly<Record<string, readonly string[]>> = {
  'date-time': ['2026-01-01T00:00:00Z', '2026-01-02T00:00:00Z'],
  date: ['2026-01-01', '2026-01-02'],
  email: ['a@example.org', 'b@example.org'],
  uri: ['https://example.org/a', 'https://example.org/b'],
  uuid: ['6f0f6a5e-3c8e-4d51-9c4f-0d5b8a4c1a01', '6f0f6a5e-3c8e-4d51-9c4f-0d5b8a4c1a02']
}

function strings(schema: JsonSchema): fc.Arbitrary<string> {
  const known = formats[String(schema['format'])]
  if (known !== undefined) return fc.constantFrom(...known)
  const least = Math.max(number(schema['minLength']) ?? 0, 1)
  const most = number(schema['maxLength']) ?? Infinity
  const plainTexts = letters.map(letter => letter.repeat(least).slice(0, most))
  if (typeof schema['pattern'] === 'string') {
    try {
      const pattern = new RegExp(schema['pattern'])
      if (plainTexts.every(text => pattern.test(text))) return fc.constantFrom(...plainTexts)
      const texts = fc.sample(fc.stringMatching(pattern), { numRuns: 200, seed: 1 })
      const fitting = new Set(texts.filter(text => text.length >= least && text.length <= most))
      return fc.constantFrom(...[...fitting].slice(0, letters.length))
    } catch {
      // If the schema has a `format`, fall back to plain letters, which the validator may still accept.
      if (schema['format'] === undefined)
        throw new NotDerivable(`no text can be generated for the pattern ${schema['pattern']}`)
    }
  }
  return fc.constantFrom(...plainTexts)
}

function arrays(schema: JsonSchema, root: JsonSchema, depth: number): fc.Arbitrary<unknown[]> {
  const given = schema['prefixItems'] ?? (Array.isArray(schema['items']) ? schema['items'] : [])
  const first = (given as JsonSchema[]).map(each => arbitraryOf(each, root, depth + 1))
  const least = number(schema['minItems']) ?? 0
  const rest = Array.isArray(schema['items']) ? schema['additionalItems'] : schema['items']
  const head = fc
    .integer({ min: Math.min(least, first.length), max: first.length })
    .chain(length => fc.tuple(...first.slice(0, length)))
  if (typeof rest !== 'object' || rest === null) return head
  const most = Math.min((number(schema['maxItems']) ?? Infinity) - first.length, Math.max(least - first.length, 0) + 2)
  if (depth >= depthMax || most <= 0) return head
  const more = fc.array(arbitraryOf(rest as JsonSchema, root, depth + 1), {
    minLength: Math.max(least - first.length, 0),
    maxLength: most
  })
  return fc.tuple(first.length === 0 ? fc.constant([]) : fc.tuple(...first), more).map(([a, b]) => [...a, ...b])
}

function objects(schema: JsonSchema, root: JsonSchema, depth: number): fc.Arbitrary<object> {
  const properties = (schema['properties'] ?? {}) as Readonly<Record<string, JsonSchema>>
  const required = new Set((schema['required'] ?? []) as readonly string[])
  const model: Record<string, fc.Arbitrary<unknown>> = {}
  for (const [name, each] of Object.entries(properties)) {
    if (depth >= depthMax && !required.has(name)) continue
    model[name] = arbitraryOf(each, root, depth + 1)
  }
  const known = fc.record(model, { requiredKeys: [...required].filter(name => name in model) })
  const more = schema['additionalProperties']
  if (typeof more !== 'object' || more === null || depth >= depthMax) return known.map(plain)
  const names = schema['propertyNames'] as JsonSchema | undefined
  const key = names === undefined ? fc.constantFrom(...letters) : arbitraryOf({ type: 'string', ...names }, root, depth)
  const entries = fc.dictionary(key.map(String), arbitraryOf(more as JsonSchema, root, depth + 1), {
    maxKeys: 3,
    noNullPrototype: true
  })
  return fc.tuple(entries, known).map(([others, given]) => plain({ ...others, ...given }))
}

const plain = (value: object): object => ({ ...value })
