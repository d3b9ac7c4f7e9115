import { listPathParameters, type JsonSchemaDocument, type MethodSchemas } from '@instar/simulator-runtime/codec'
import type { RoutedMethod } from '../access/contract-routes.js'
import type { ServedVersion } from './route-request.js'

export const openApiPath = '/.instar/openapi.json'

const problemSchema = {
  type: 'object',
  required: ['status', 'code', 'detail', 'executed'],
  properties: {
    title: { type: 'string' },
    status: { type: 'integer' },
    code: { type: 'string' },
    detail: { type: 'string' },
    executed: { enum: ['no', 'unknown'], description: 'Whether this request may have run.' },
    reason: { type: 'string' }
  }
}

/** Describes one version of the service in OpenAPI 3.1. A value whose validator has no JSON Schema is shown as arbitrary JSON. */
export function buildServiceOpenApi(
  { className, version }: ServedVersion,
  methods: readonly RoutedMethod[],
  schemasByMethod: Readonly<Record<string, MethodSchemas>>
): object {
  const paths: Record<string, object> = {}
  const schemas: Record<string, JsonSchemaDocument> = { Problem: problemSchema }
  for (const method of methods) {
    const name = method.name.replace(/\W/g, character => `-${character.charCodeAt(0)}`)
    const own = schemasByMethod[method.name] ?? {}
    const schemaRef = (part: string): string => `#/components/schemas/${name}.${part}`
    for (const [part, schema] of Object.entries(own))
      schemas[`${name}.${part}`] = rebaseSchemaRefs(schema, schemaRef(part))
    const operation = {
      operationId: method.name,
      description: method.disallowed && `This peer refuses the method at this version: ${method.disallowed}`,
      parameters: buildParameters(method, version, schemas[`${name}.query`]),
      requestBody: own.body && { content: buildContent('json', schemaRef('body')) },
      responses: buildResponses(method, schemaRef('result'))
    }
    paths[method.path] = { ...paths[method.path], [(method.http?.verb ?? 'POST').toLowerCase()]: operation }
  }
  return {
    openapi: '3.1.0',
    info: { title: className, version: `${version}` },
    paths,
    components: { schemas, securitySchemes: { token: { type: 'http', scheme: 'bearer' } } },
    security: [{ token: [] }, {}]
  }
}

function buildParameters({ path, kind }: RoutedMethod, version: number, query: JsonSchemaDocument = {}): object[] {
  const { properties = {}, required = [] } = query as { properties?: JsonSchemaDocument; required?: string[] }
  const text = { type: 'string' }
  const only = { ...text, enum: [`${version}`], default: `${version}` }
  return [
    ...listPathParameters(path).map(name => ({ name, in: 'path', required: true, schema: text })),
    ...Object.entries(properties).map(([name, schema]) => ({
      name,
      in: 'query',
      required: required.includes(name),
      schema
    })),
    { name: 'Instar-Version', in: 'header', required: true, schema: only },
    ...(kind === 'query' ? [] : [{ name: 'Idempotency-Key', in: 'header', schema: text }])
  ]
}

function buildResponses({ http }: RoutedMethod, result: string): object {
  const status = http?.status ?? '2XX'
  return {
    [status]: { description: 'The result.', content: status === 204 ? undefined : buildContent('json', result) },
    default: { description: 'An error.', content: buildContent('problem+json', '#/components/schemas/Problem') }
  }
}

function buildContent(type: string, $ref: string): object {
  return { [`application/${type}`]: { schema: { $ref } } }
}

/** Rewrites the references inside a schema, so that they stay valid when the schema is embedded in the OpenAPI document. */
function rebaseSchemaRefs({ $schema: _, ...schema }: JsonSchemaDocument, baseRef: string): JsonSchemaDocument {
  return JSON.parse(JSON.stringify(schema), (key, value: unknown) =>
    key === '$ref' && typeof value === 'string' && value.startsWith('#') ? `${baseRef}${value.slice(1)}` : value
  ) as JsonSchemaDocument
}
