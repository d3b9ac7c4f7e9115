// Hashes the JSON Schema of a validator. The text of a schema can double with each level of a type with shared parts, so this file
// describes each distinct part once.

import { createHash, hash, type Hash } from 'node:crypto'
import { createJsonSchemaGraph } from '@instar/simulator-runtime/shapes'
import type { Validator } from './details.js'
import { formatValue } from './value-text.js'

/** The hash of a JSON Schema. Only the hashes of one `library` can be compared. */
export interface JsonSchemaHash {
  /** The name of the library, with its release if the validator shows it. */
  readonly library: string
  readonly hash: string
  /** The hash for the normal form. Present only if it was asked for. */
  readonly identity?: string
}

/** The canonical JSON of a value. Equal schemas have the same text, regardless of key order. */
interface CanonicalText {
  readonly length: number
  /** The text itself, or the hash of its abbreviated pieces if it is long. */
  readonly abbreviation: string
  /** The pieces of a long text. */
  readonly pieces?: readonly CanonicalText[]
}

const shortLengthMax = 16_384
/**
 * An identity is the hash of the whole text, and must never change. A longer text than this would fill the heap of the build, so no
 * identity was made from one. Such a schema is identified by its abbreviation.
 */
const identityLengthMax = 2 ** 28

/**
 * Returns a hash of the JSON Schema of the values that a validator accepts, if its library can write one. Use it only for validators that
 * Instar cannot inspect, because an update of the library can change the schema.
 */
export function hashJsonSchema(schema: Validator, { withIdentity = false } = {}): JsonSchemaHash | undefined {
  const { _zod: zod } = schema as { readonly _zod?: { readonly version: object } }
  const library = `${schema['~standard'].vendor} ${formatValue(zod?.version)}`
  try {
    const graph = createJsonSchemaGraph(schema['~standard'], 'input')
    // Some validation libraries offer no JSON Schema.
    if (graph === undefined) return undefined
    const text = toCanonicalText(graph, new Map())
    const abbreviated = hash('sha256', text.abbreviation)
    if (!withIdentity) return { library, hash: abbreviated }
    const identity = text.length > identityLengthMax ? abbreviated : feed(createHash('sha256'), text).digest('hex')
    return { library, hash: abbreviated, identity }
  } catch {
    // Libraries throw if JSON Schema cannot express a type, such as a date. Such a type is not compared.
    return undefined
  }
}

/** Keywords that only describe a schema. Callers do not depend on them. */
const annotations = new Set(['$schema', '$comment', 'title', 'description'])

function toCanonicalText(value: unknown, known: Map<object, CanonicalText>): CanonicalText {
  // arktype can leave a value in its schema that JSON lacks.
  if (value === undefined || typeof value === 'function') return toText(value === undefined ? '' : 'undefined')
  if (typeof value !== 'object' || value === null) return toText(JSON.stringify(value))
  const text = known.get(value) ?? concatenate(listPieces(value, part => toCanonicalText(part, known)))
  known.set(value, text)
  return text
}

function listPieces(value: object, describe: (part: unknown) => CanonicalText): CanonicalText[] {
  if (Array.isArray(value))
    return [toText('['), ...value.flatMap((item, i) => [toText(i === 0 ? '' : ','), describe(item)]), toText(']')]
  const fields = Object.entries(value)
    // Remove a keyword only if its value is a string. A data property that happens to be named `title` has a schema as its value, and must
    // stay.
    .filter(([key, each]) => each !== undefined && !(annotations.has(key) && typeof each === 'string'))
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .flatMap(([key, each], i) => [
      toText(`${i === 0 ? '' : ','}${JSON.stringify(key)}:`),
      // The order of required properties has no meaning.
      describe(key === 'required' && Array.isArray(each) ? each.toSorted() : each)
    ])
  return [toText('{'), ...fields, toText('}')]
}

function toText(text: string): CanonicalText {
  return { length: text.length, abbreviation: text }
}

function concatenate(pieces: readonly CanonicalText[]): CanonicalText {
  const length = pieces.reduce((sum, each) => sum + each.length, 0)
  const joined = pieces.map(each => each.abbreviation).join('')
  return length <= shortLengthMax ? toText(joined) : { length, abbreviation: `#${hash('sha256', joined)}`, pieces }
}

function feed(hasher: Hash, { abbreviation, pieces }: CanonicalText): Hash {
  return pieces?.reduce(feed, hasher) ?? hasher.update(abbreviation)
}
