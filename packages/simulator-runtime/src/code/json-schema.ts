// A library writes a shared type out at each place that uses it. So a JSON Schema can double with each level of a type.
//
// zod builds the schema as a graph with one object for each type, and expands it only in a final round trip through `JSON.stringify`. This
// file takes the graph from that call, with a `toJSON` method at the root. Another library ignores the option that sets that method.

import type { StandardJSONSchemaV1, StandardSchemaV1 } from '@standard-schema/spec'
import type { JsonSchemaDocument } from '../codec/served-contract.js'
import type { RouteValidators } from '../contract/route-input.js'

type Standard = StandardSchemaV1.Props & Partial<StandardJSONSchemaV1.Props> & { readonly parts?: RouteValidators }
type Side = 'input' | 'output'

/** What zod passes to its option `override` for each type (https://zod.dev/json-schema#override). */
interface ConvertedType {
  readonly zodSchema: StandardSchemaV1
  readonly jsonSchema: object
  readonly path: readonly unknown[]
}

const target = 'draft-2020-12'
/** The only key of the object that stands for a graph during zod's round trip. */
const placeholderKey = '$instarGraph'
/** A schema with more values than this is published with references. */
const inlineValuesMax = 10_000

/**
 * Returns a validator's JSON Schema, or `undefined` if its library writes none. The result equals that of the library, but the places of a
 * shared type have the same object. So visit each object once, and do not serialise the result.
 * @throws Error if JSON Schema cannot express the type
 */
export function createJsonSchemaGraph({ jsonSchema, parts }: Standard, side: Side): JsonSchemaDocument | undefined {
  // The host wraps the standard interface of a validator, so its converter identifies it.
  const converterOf = (validator: StandardSchemaV1 | undefined) =>
    (validator?.['~standard'] as Standard | undefined)?.jsonSchema
  const roots = [jsonSchema, converterOf(parts?.query), converterOf(parts?.body)].filter(each => each !== undefined)
  const graphs: unknown[] = []
  function toJSON(this: object): object {
    return { [placeholderKey]: graphs.push(this) - 1 }
  }
  const override = (type: ConvertedType): void => {
    const converter = type.path.length === 0 ? converterOf(type.zodSchema) : undefined
    if (converter !== undefined && roots.includes(converter)) Object.assign(type.jsonSchema, { toJSON })
  }
  const schema = jsonSchema?.[side]({ target, libraryOptions: { override } })
  if (graphs.length === 0) return schema
  const copies = new Map<object, unknown>()

  /** Does what a round trip through JSON does, but only once for each object. */
  function copy(value: unknown): unknown {
    if (typeof value === 'string' || typeof value === 'boolean') return value
    if (!isContainer(value) || (typeof value.toJSON === 'function' && value.toJSON !== toJSON))
      return (JSON.parse(JSON.stringify({ value })) as { readonly value?: unknown }).value
    if (placeholderKey in value) return copy(graphs[value[placeholderKey] as number])
    const made =
      copies.get(value) ??
      (Array.isArray(value)
        ? Array.from(value, item => copy(item) ?? null)
        : Object.fromEntries(
            Object.entries(value)
              .map(([key, field]) => [key, field === toJSON ? undefined : copy(field)] as const)
              .filter(([, field]) => field !== undefined)
          ))
    copies.set(value, made)
    return made
  }
  return copy(schema) as JsonSchemaDocument | undefined
}

/**
 * Like {@link createJsonSchemaGraph}, but the result can be serialised. A very large schema has its shared types in `$defs`, if the library
 * can write that.
 */
export function createJsonSchemaDocument(standard: Standard, side: Side): JsonSchemaDocument | undefined {
  const graph = createJsonSchemaGraph(standard, side)
  const isSmall = countExpandedValues(graph, new Map()) <= inlineValuesMax
  const schema = isSmall ? graph : standard.jsonSchema?.[side]({ target, libraryOptions: { reused: 'ref' } })
  return schema && (JSON.parse(JSON.stringify(schema)) as JsonSchemaDocument)
}

function countExpandedValues(value: unknown, known: Map<object, number>): number {
  if (!isContainer(value)) return 1
  const count =
    known.get(value) ?? Object.values(value).reduce<number>((sum, part) => sum + countExpandedValues(part, known), 1)
  known.set(value, count)
  return count
}

function isContainer(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null
}
