import type { Agent, IncomingMessage } from 'node:http'
import type { ClientHttp2Session, IncomingHttpHeaders } from 'node:http2'
import { connect } from 'node:net'
import { unescape } from 'node:querystring'
import { CallError, errorCodeOf, messageOf, omitUndefined } from '@instar/formats'
import { grpcTrailerPrefix, toGrpcTimeout } from '../codec/grpc-wire.js'
import { isGrpcStream, type GrpcDefinition } from '../contract/grpc.js'
import { routeArgumentToHttpRequest, type HttpRoute } from '../contract/route-url.js'
import { Disallowed, GrpcFailed, HttpFailed } from '../definition/call-refusal.js'
import { createUpgradingError } from '../code/call-errors.js'
import type { HttpExchange } from '../host-types.js'
import { callGrpcUnary, startGrpcSession } from '../codec/grpc-client.js'

const responseBytesMax = 4 * 1024 * 1024
/**
 * The idle timeout of connections to the program. It is shorter than that of common servers, so that the host never sends a request just as
 * the server closes the connection.
 */
const idleMs = 1000
/**
 * The margin by which the deadline sent to the program exceeds the host's own deadline. Without it, the program would time out first. A
 * caller could then cause errors that count against the program, simply by choosing a short deadline.
 */
const deadlineMarginMs = 250

interface CallOptions {
  readonly http: HttpExchange | undefined
  readonly traceparent?: string | undefined
  readonly signal: AbortSignal
}

/** Turns the calls of a program's methods into HTTP requests or gRPC calls. */
export class ProgramClient {
  readonly #target: { readonly port: number; readonly agent: Agent } | undefined
  #session: ClientHttp2Session | undefined

  /** @param port where the program listens on 127.0.0.1 */
  constructor(port: number | undefined) {
    if (port !== undefined) this.#target = { port, agent: new (nodeHttp().Agent)({ keepAlive: true, timeout: idleMs }) }
  }

  /** Closes the connections, because many servers do not stop while one is open. The program keeps running. */
  close(): void {
    this.#target?.agent.destroy()
    this.#session?.destroy()
  }

  /**
   * Sends an HTTP request to the program, and returns the parsed response.
   * @throws HttpFailed if the status is not 2xx, CallError Upgrading if the connection breaks
   */
  async call(route: HttpRoute, argument: unknown, { http, traceparent, signal }: CallOptions): Promise<unknown> {
    if (this.#target === undefined) throw createNotStartedError()
    const { verb, url, body } = routeArgumentToHttpRequest(route, argument)
    const headers = {
      ...(http?.headers ?? omitUndefined({ traceparent })),
      accept: 'application/json',
      'accept-encoding': 'identity',
      ...omitUndefined({ 'content-type': body === undefined ? undefined : 'application/json' })
    }
    const request = nodeHttp().request({ ...this.#target, host: '127.0.0.1', method: verb, path: url, headers, signal })
    let response: IncomingMessage
    let text: string | undefined
    try {
      response = await new Promise((resolve, reject) => request.on('response', resolve).on('error', reject).end(body))
      text = await readText(response)
    } catch (error) {
      throw createNoResponseError(`${verb} ${route.path}`, error, verb === 'GET', { http, signal })
    }
    if (text === undefined) throw new Error(`the program answered ${verb} ${route.path} with more than 4 MiB`)
    const { statusCode: status = 500 } = response
    const json = tryParseJson(text)
    if (status >= 300)
      throw new HttpFailed(status, typeof json?.value === 'object' ? json.value : text, response.headers)
    if (json === undefined) throw new Error(`the program's answer to ${verb} ${route.path} is not JSON`)
    http?.answered(verb, status, response.headers)
    return json.value
  }

  /**
   * Makes a unary gRPC call to the program, and returns the decoded response.
   * @throws GrpcFailed if the status is not OK, CallError Upgrading if the connection breaks
   */
  async callGrpc(
    path: string,
    grpc: GrpcDefinition,
    request: unknown,
    { http, traceparent, signal, remainingMs }: CallOptions & { readonly remainingMs: number }
  ): Promise<unknown> {
    if (this.#target === undefined) throw createNotStartedError()
    if (isGrpcStream({ grpc })) throw new Disallowed('only a gRPC client can open a stream')
    if (this.#session === undefined || this.#session.closed || this.#session.destroyed)
      this.#session = startGrpcSession(connect({ host: '127.0.0.1', port: this.#target.port, noDelay: true }))
    const { host = 'localhost', ...metadata }: IncomingHttpHeaders = http?.headers ?? omitUndefined({ traceparent })
    const own = { ':path': path, ':authority': host, 'grpc-timeout': toGrpcTimeout(remainingMs + deadlineMarginMs) }
    const called = callGrpcUnary(
      this.#session,
      { ...extractGrpcMetadata(metadata), ...own },
      grpc.request.encode(request),
      signal
    )
    const { status, headers, trailers, message } = await called.catch((error: unknown) => {
      // If the connection never opened, the real error is in `error.cause`.
      throw createNoResponseError(path, (error as Error).cause ?? error, false, { http, signal })
    })
    if (status !== 'OK')
      throw new GrpcFailed(status, unescape(trailers['grpc-message']?.toString() ?? ''), extractGrpcMetadata(trailers))
    if (message === undefined) throw new Error(`the program's answer to ${path} is not one message of at most 4 MiB`)
    http?.answered('POST', 200, {
      ...extractGrpcMetadata(headers),
      ...extractGrpcMetadata(trailers, grpcTrailerPrefix)
    })
    return grpc.response.decode(message)
  }
}

function createNotStartedError(): Error {
  return new Error('the program does not run, because only a peer starts programs')
}

function createNoResponseError(
  request: string,
  error: unknown,
  isRead: boolean,
  { http, signal }: CallOptions
): CallError {
  const what = `the program did not answer ${request}: ${messageOf(error)}`
  // Do not report a dropped connection as "not executed". Some servers drop the connection whenever a handler throws, and the peer's HTTP
  // listener would then keep retrying a failing GET for many seconds.
  const isDropped = http !== undefined && !signal.aborted && errorCodeOf(error) !== 'ECONNREFUSED'
  if (!isDropped) return createUpgradingError(what, isRead ? 'no' : 'unknown')
  // Use status 502, so that the trial's health check counts this failure as an error. This matches how the peer counts the same failure for
  // requests that it proxies directly to the program.
  return new CallError('Upgrading', {
    ...createUpgradingError(what, 'unknown').detail,
    http: { status: 502, headers: [] }
  })
}

/** Returns the custom metadata in gRPC headers, and omits the protocol's own headers. Each name is prefixed with the string `mark`. */
function extractGrpcMetadata(headers: IncomingHttpHeaders, mark = ''): IncomingHttpHeaders {
  const kept = Object.entries(headers).filter(([name]) => !/^(:|content-|grpc-(status|message|.*encoding)$)/.test(name))
  return Object.fromEntries(kept.map(([name, value]) => [mark + name, value]))
}

/** Loads `node:http` on first use, so that it does not slow down the start of hosts without a program. */
function nodeHttp() {
  return process.getBuiltinModule('node:http')
}

/** Reads a response body as text. Returns undefined if the body is too large. */
async function readText(response: AsyncIterable<Buffer>): Promise<string | undefined> {
  const chunks: Buffer[] = []
  let bytes = 0
  for await (const chunk of response) {
    bytes += chunk.byteLength
    if (bytes > responseBytesMax) return undefined
    chunks.push(chunk)
  }
  return Buffer.concat(chunks).toString()
}

function tryParseJson(text: string): { readonly value: unknown } | undefined {
  try {
    return { value: text === '' ? undefined : (JSON.parse(text) as unknown) }
  } catch {
    // The text is not JSON. The caller of this function decides whether plain text is acceptable.
    return undefined
  }
}
