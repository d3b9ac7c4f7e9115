import { computeNativeSha256 } from '../file-hashes.js'
import type { Validator } from './details.js'
import { formatValue } from './value-text.js'

/** The hash of a JSON Schema. Only the hashes of one `library` can be compared. */
export interface JsonSchemaHash {
  /** The name of the library, with its release if the validator shows it. */
  readonly library: string
  readonly hash: string
}

interface JsonSchemaConverter {
  readonly jsonSchema?: { input(options: { readonly target: string }): unknown }
}

/**
 * Returns a hash of the JSON Schema of the values that a validator accepts, if its library can write one. Use it only for validators that
 * Instar cannot inspect, because an update of the library can change the schema.
 */
export function hashJsonSchema(schema: Validator): JsonSchemaHash | undefined {
  const { _zod: zod } = schema as { readonly _zod?: { readonly version: object } }
  const library = `${schema['~standard'].vendor} ${formatValue(zod?.version)}`
  // Some validation libraries offer no JSON Schema.
  const { jsonSchema } = schema['~standard'] as JsonSchemaConverter
  try {
    const converted = jsonSchema?.input({ target: 'draft-2020-12' })
    return converted === undefined
      ? undefined
      : { library, hash: computeNativeSha256(new TextEncoder().encode(toCanonicalJson(converted))) }
  } catch {
    // Libraries throw if JSON Schema cannot express a type, such as a date. Such a type is not compared.
    return undefined
  }
}

/** Keywords that only describe a schema. Callers do not depend on them. */
const annotations = new Set(['$schema', '$comment', 'title', 'description'])

/** Serializes a schema. Equal schemas give the same string, regardless of key order. */
function toCanonicalJson(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(toCanonicalJson).join(',')}]`
  if (typeof value !== 'object' || value === null) return JSON.stringify(value)
  const entries = Object.entries(value)
    // Remove a keyword only if its value is a string. A data property that happens to be named `title` has a schema as its value, and must
    // stay.
    .filter(([key, each]) => each !== undefined && !(annotations.has(key) && typeof each === 'string'))
    .sort(([a], [b]) => (a < b ? -1 : 1))
  // The order of required properties has no meaning.
  const text = (key: string, each: unknown): string =>
    key === 'required' && Array.isArray(each) ? toCanonicalJson((each as unknown[]).toSorted()) : toCanonicalJson(each)
  return `{${entries.map(([key, each]) => `${JSON.stringify(key)}:${text(key, each)}`).join(',')}}`
}
