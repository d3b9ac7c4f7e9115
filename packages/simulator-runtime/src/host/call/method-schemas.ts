import { defined } from '@instar/core'
import type { StandardJSONSchemaV1, StandardSchemaV1 } from '@standard-schema/spec'
import type { JsonSchema, MethodSchemas } from '../../codec/served-contract.js'
import type { RouteParts } from '../../contract/route-input.js'
import type { FacadeCode, FacadeMethod } from './facade.js'

/** Returns the JSON Schemas of all methods by name, for the OpenAPI document. */
export function methodSchemas({ methods }: FacadeCode): Record<string, MethodSchemas> {
  return Object.fromEntries([...methods].map(([name, method]) => [name, schemasOf(method)]))
}

function schemasOf({ input, output }: FacadeMethod): MethodSchemas {
  const result = describe(output, 'output')
  const { parts } = input as { readonly parts?: RouteParts }
  if (parts === undefined) return { result, body: { type: 'array', ...describe(input, 'input') } }
  const [body, query] = [parts.body, parts.query].map(part => part && describe(part['~standard'], 'input'))
  return { result, ...defined({ body, query }) }
}

function describe(validator: StandardSchemaV1.Props, side: 'input' | 'output'): JsonSchema {
  try {
    const schema = (validator as Partial<StandardJSONSchemaV1.Props>).jsonSchema?.[side]({ target: 'draft-2020-12' })
    return JSON.parse(JSON.stringify(schema ?? {})) as JsonSchema
  } catch {
    // Libraries throw if JSON Schema cannot express a type, such as a date. The empty schema allows every value.
    return {}
  }
}
