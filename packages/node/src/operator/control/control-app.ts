import type { ServerResponse } from 'node:http'
import { finished } from 'node:stream/promises'
import { errorCodeOf, InstarError } from '@instar/formats'
import { callPayloadBytesMax } from '@instar/simulator-runtime/codec'
import { fastify, type FastifyInstance, type FastifyReply, type FastifyRequest } from 'fastify'
import type { Logger } from 'pino'
import type { z } from 'zod'
import { metricsContentType } from '../metrics/metrics-server.js'
import { createControlErrorResponse, toControlErrorResponse, type ControlErrorResponse } from './error-response.js'
import { streamControlEvents, type ControlEventStream } from './event-stream.js'
import { streamExec } from './exec-stream.js'
import { buildControlOpenApi } from './openapi.js'
import type { PeerControl } from './peer-control.js'
import { extractCliReleaseNumber } from './guard-requests.js'
import type { ControlRoute } from './route.js'
import { controlRoutes } from './routes/table.js'
import { streamWatchedResults } from './watch-stream.js'
import { controlApiSchemas } from '../schema/components.js'

/** The maximum size of a request body. It is large enough for all root and targets documents at their maximum size, in base64. */
const bodyBytesMax = 8 * 1024 * 1024
const eventStreamsMax = 64

/** Routes check their input with zod. Without this option, Fastify would load its own large schema compilers at every start. */
const schemaController = { compilersFactory: { buildValidator: noCompiler, buildSerializer: noCompiler } }

function noCompiler(): never {
  throw new Error('routes of the control API have no Fastify schemas')
}

export interface ControlAppInit {
  readonly control: PeerControl
  readonly instar: string
  readonly log: Logger
  /** Returns the wall clock in milliseconds since 1970. */
  readonly now: () => number
}

/** The sets of long-lived HTTP responses. A response is removed from its set when its connection closes. */
interface OpenResponses {
  readonly streams: Set<ControlEventStream>
  readonly untilEnded: Set<ServerResponse>
}

/** Creates the HTTP server of the control API. */
export function createControlApp(init: ControlAppInit, { streams, untilEnded }: OpenResponses): FastifyInstance {
  const app = fastify({ logger: false, bodyLimit: bodyBytesMax, requestTimeout: 0, schemaController })
  app.addContentTypeParser('application/octet-stream', (_request, payload, done) => done(null, payload))
  for (const route of controlRoutes) registerRoute(app, route, init.control, untilEnded)

  app.get('/openapi.json', () => buildControlOpenApi(controlRoutes, init.instar))
  app.get('/metrics', async (_request, reply) => reply.type(metricsContentType).send(await init.control.metrics()))
  app.post('/v1/exec', ({ raw }, reply) => streamExec(init.control, raw, createDisconnectSignal(reply)))
  app.post('/v1/watch', ({ body }, reply) => {
    const signal = createDisconnectSignal(reply)
    const results = init.control.watch(parseRequestPart(controlApiSchemas.WatchQuery, body, 'body'), signal)
    reply.hijack()
    return streamWatchedResults(results, reply.raw, signal)
  })
  app.get('/v1/events', (_request, reply) => {
    if (streams.size >= eventStreamsMax)
      throw new InstarError(
        'BadInput',
        `More than ${eventStreamsMax} programs read the events of this peer: stop one of them first.`
      )
    reply.hijack()
    const stream = streamControlEvents(init.control, reply.raw, init.now)
    streams.add(stream)
    reply.raw.on('close', () => streams.delete(stream))
  })

  app.setErrorHandler(async (error, request, reply) => {
    const isTooLarge = errorCodeOf(error) === 'FST_ERR_CTP_BODY_TOO_LARGE'
    const { status, body } = isTooLarge ? await rejectLargeBody(request) : toControlErrorResponse(error)
    if (body.error.code === 'Internal') init.log.error({ err: error, route: request.url }, 'control call failed')
    return reply.status(status).send(body)
  })
  app.setNotFoundHandler((request, reply) => {
    const message = `${request.method} ${request.url} is not part of this API; GET /openapi.json describes it.`
    const { status, body } = createControlErrorResponse(404, 'BadInput', message)
    return reply.status(status).send(body)
  })
  return app
}

/**
 * Returns the error response for a body that is too large, after discarding the rest of that body. Fastify closes the connection after the
 * response, so a client that is still sending would get only a broken pipe.
 */
async function rejectLargeBody({ raw }: FastifyRequest): Promise<ControlErrorResponse> {
  // Ignore errors here: a client that has disconnected needs no response.
  await finished(raw.resume()).catch(() => undefined)
  const message = `The request is too large: its body can have at most ${bodyBytesMax} bytes, and the arguments of a call at most ${callPayloadBytesMax}.`
  return createControlErrorResponse(413, 'BadInput', message)
}

function registerRoute(
  app: FastifyInstance,
  route: ControlRoute,
  control: PeerControl,
  untilEnded: OpenResponses['untilEnded']
): void {
  app.route({
    method: route.method,
    url: route.path.replaceAll(/\{(\w+)\}/g, ':$1'),
    handler: async (request, reply) => {
      const result = await route.handle(control, {
        params: route.params && parseRequestPart(route.params, request.params, 'path'),
        query: route.query && parseRequestPart(route.query, request.query, 'query'),
        body: extractRequestBody(route, request),
        release: extractCliReleaseNumber(request.raw),
        signal: createDisconnectSignal(reply)
      })
      if (result instanceof Buffer) reply.type('application/json; charset=utf-8')
      if (route.untilEnded !== true) return result
      reply.hijack()
      const { raw } = reply
      untilEnded.add(raw)
      raw.on('close', () => untilEnded.delete(raw))
      // Send neither a content length nor chunked encoding. The response then lasts until this process exits and the connection closes.
      raw.removeHeader('transfer-encoding')
      raw.writeHead(200, { 'content-type': 'application/json; charset=utf-8', connection: 'close' })
      raw.write(JSON.stringify(result))
      return undefined
    }
  })
}

function extractRequestBody(route: ControlRoute, request: FastifyRequest): unknown {
  if (route.body === undefined) return undefined
  if (route.body !== 'bytes') return parseRequestPart(controlApiSchemas[route.body], request.body, 'body')
  if (request.headers['content-type'] === 'application/octet-stream') return request.body
  throw new InstarError('BadInput', 'The body must be sent as application/octet-stream.')
}

function parseRequestPart<Schema extends z.ZodType>(schema: Schema, value: unknown, part: string): z.output<Schema> {
  const parsed = schema.safeParse(value)
  if (parsed.success) return parsed.data
  const issues = parsed.error.issues.map(({ path, message }) => `${[part, ...path].join('.')}: ${message}`)
  throw new InstarError('BadInput', `The request is not valid: ${issues.slice(0, 3).join('; ')}.`)
}

function createDisconnectSignal(reply: FastifyReply): AbortSignal {
  const controller = new AbortController()
  reply.raw.once('close', () => {
    if (!reply.raw.writableFinished) controller.abort()
  })
  return controller.signal
}
