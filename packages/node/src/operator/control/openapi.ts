import { omitUndefined } from '@instar/formats'
import * as z from 'zod'
import type { ControlRoute } from './route.js'
import { controlApiSchemas, type ControlSchemaName } from '../schema/components.js'

/** Creates the OpenAPI 3.1 document of the control API from its routes. */
export function buildControlOpenApi(routes: readonly ControlRoute[], release: string): object {
  const paths: Record<string, Record<string, object>> = {}
  for (const route of routes) {
    const operations = (paths[route.path] ??= {})
    operations[route.method.toLowerCase()] = toOperation(route)
  }
  paths['/v1/events'] = { get: eventsOperation }
  paths['/v1/watch'] = { post: watchOperation }
  paths['/metrics'] = { get: metricsOperation }
  paths['/openapi.json'] = { get: documentOperation }
  return {
    openapi: '3.1.0',
    info: {
      title: 'Instar control API',
      version: release,
      description:
        'The API of a running peer on the unix socket `control.sock` in its data directory. Each request needs the header from the file `control.auth` there, which is new at each start.'
    },
    security: [{ operator: [] }],
    paths,
    components: { securitySchemes: { operator: { type: 'http', scheme: 'bearer' } }, schemas: buildComponentSchemas() }
  }
}

function toOperation(route: ControlRoute): object {
  const parameters = [...toParameters('path', route.params), ...toParameters('query', route.query)]
  return {
    operationId: route.name,
    summary: route.summary,
    ...omitUndefined({
      parameters: parameters.length > 0 ? parameters : undefined,
      requestBody: route.body === undefined ? undefined : { required: true, content: toContent(route.body) }
    }),
    responses: {
      200: { description: 'Done.', content: toContent(route.answer) },
      default: { description: 'The request failed; see `error.code`.', content: toContent('Error') }
    }
  }
}

const eventsOperation = {
  operationId: 'events',
  summary:
    'Server-sent events. The first one is the status. Further events report changes, and include the new status: at most ten times a second, and less often if thousands of peers are known. A slow reader misses events, but always gets the newest status.',
  responses: {
    200: {
      description: 'A stream that ends when the peer stops; the `data` of each event is one ControlEvent.',
      content: { 'text/event-stream': { schema: toSchemaReference('ControlEvent') } }
    }
  }
}

const watchOperation = {
  operationId: 'watch',
  summary:
    'Watches a query of the service, with one server-sent event for each new result. A slow reader gets only the newest result.',
  requestBody: { required: true, content: toContent('WatchQuery') },
  responses: {
    200: {
      description: 'A stream that ends after an error, or when the peer stops.',
      content: {
        'text/event-stream': { schema: { oneOf: [toSchemaReference('WatchedResult'), toSchemaReference('Error')] } }
      }
    }
  }
}

const metricsOperation = {
  operationId: 'metrics',
  summary: 'The metrics of the peer, in the text format of Prometheus.',
  responses: { 200: { description: 'Done.', content: { 'text/plain': { schema: { type: 'string' } } } } }
}

const documentOperation = {
  operationId: 'openapi',
  summary: 'This document.',
  responses: { 200: { description: 'Done.', content: { 'application/json': { schema: { type: 'object' } } } } }
}

function toContent(body: ControlSchemaName | 'bytes'): object {
  return body === 'bytes'
    ? { 'application/octet-stream': { schema: { type: 'string', format: 'binary' } } }
    : { 'application/json': { schema: toSchemaReference(body) } }
}

function toSchemaReference(name: ControlSchemaName): object {
  return { $ref: `#/components/schemas/${name}` }
}

function toParameters(location: 'path' | 'query', schema: z.ZodObject | undefined): object[] {
  if (schema === undefined) return []
  const { properties = {}, required = [] } = z.toJSONSchema(schema, { io: 'input' })
  return Object.entries(properties).map(([name, property]) => ({
    name,
    in: location,
    required: required.includes(name),
    schema: property
  }))
}

function buildComponentSchemas(): Record<string, object> {
  const registry = z.registry<{ id: string }>()
  for (const [id, schema] of Object.entries(controlApiSchemas)) registry.add(schema, { id })
  const { schemas } = z.toJSONSchema(registry, {
    io: 'input',
    uri: id => `#/components/schemas/${id}`,
    override: ({ jsonSchema }) => {
      // Omit the long regular expression for timestamps, because `format` already describes them.
      if (jsonSchema.format === 'date-time') delete jsonSchema.pattern
    }
  })
  return Object.fromEntries(
    Object.entries(schemas).map(([id, { $schema: _schema, $id: _id, ...schema }]) => [id, schema])
  )
}
