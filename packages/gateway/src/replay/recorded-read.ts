import { once } from 'node:events'
import { request as startRequest, type IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { CallError, mainEndpointName, unlessAborted } from '@instar/formats'
import { type IsolatedHost, type ReadAnswer, type ReplayTarget, type SampledRead, toRoutePattern } from '@instar/driver'
import { httpStatusByGrpcStatus } from '@instar/simulator-runtime/codec'
import { callGrpcUnary, startGrpcSession } from '@instar/simulator-runtime/peer'
import { ContractRoutes, type RoutedMethod } from '../access/contract-routes.js'
import type { SuccessfulReadRequest } from '../http/delivery.js'
import { bodyHeaders, credentialHeaderPattern, findHeaderValue, omitHeaders } from '../http/headers.js'
import { awaitHttpResponse, callWithHttpEnvelope, extractMethodArguments } from '../http/host-calls.js'
import { toProblemResponse } from '../http/problem.js'
import { parseRequestHead } from '../http/request-head.js'
import { createCallHeader } from '../http/route-request.js'

/** Returns the lower-case names of the credential headers in a list of alternating names and values, except `cookie`. */
export function listKeyHeaders(headers: readonly string[]): string[] {
  const names = headers.flatMap((each, at) => (at % 2 === 0 ? each.toLowerCase() : []))
  return names.filter(name => name !== 'cookie' && credentialHeaderPattern.test(name))
}

interface RecordedRequest extends SuccessfulReadRequest {
  readonly caller: string
  /** A key that is equal for all reads of one user. */
  readonly credentials: string
  readonly verb: string
  readonly url: string
  /** The headers as the program gets them, with alternating names and values. */
  readonly headers: readonly string[]
}

const bodyBytesMax = 2 * 1024 * 1024
/** The deadline of a replayed call in the host. The replay's own timeouts are shorter, and normally expire first. */
export const replayHostCallTimeoutMs = 60_000
const grpcType = 'application/grpc'
const droppedTranslatorHeaders = new Set([...bodyHeaders].filter(name => name !== 'instar-caller'))
const noBytes = Buffer.alloc(0)

/**
 * A sampled read request that can be replayed. It takes the same path to a rehearsed release as it would to the real one: either directly,
 * or through a translator that serves the request's older version.
 */
export class RecordedRead implements SampledRead {
  readonly route: string
  readonly revision: number
  readonly #recorded: RecordedRequest

  constructor(recorded: RecordedRequest) {
    this.route = recorded.route
    this.revision = recorded.revision
    this.#recorded = recorded
  }

  hasSameCaller(other: SampledRead): boolean {
    return #recorded in other && other.#recorded.credentials === this.#recorded.credentials
  }

  withoutCredentials(): SampledRead | undefined {
    const headers = omitHeaders(this.#recorded.headers, { has: name => credentialHeaderPattern.test(name) })
    return headers.length < this.#recorded.headers.length ? new RecordedRead({ ...this.#recorded, headers }) : undefined
  }

  listKeyHeaders(): readonly string[] {
    return listKeyHeaders(this.#recorded.headers)
  }

  withoutCookies(): SampledRead {
    const { headers } = this.#recorded
    if (findHeaderValue(headers, 'cookie') === undefined) return this
    return new RecordedRead({ ...this.#recorded, headers: omitHeaders(headers, new Set(['cookie'])) })
  }

  follow(link: string, base = ''): SampledRead | undefined {
    const { url, headers } = this.#recorded
    const hosts = [findHeaderValue(headers, 'host') ?? 'localhost', findHeaderValue(headers, 'x-forwarded-host')]
    const asset = URL.parse(link, URL.parse(base, `http://${hosts[0]}${url}`)?.href)
    if (asset === null || !hosts.includes(asset.host)) return undefined
    return new RecordedRead({
      ...this.#recorded,
      route: toRoutePattern(asset.pathname),
      verb: 'GET',
      body: undefined,
      url: asset.pathname + asset.search,
      headers: [...omitHeaders(headers, new Set(['accept', 'sec-fetch-dest', 'content-length'])), 'accept', '*/*']
    })
  }

  async send({ connect, host }: ReplayTarget, signal: AbortSignal): Promise<ReadAnswer> {
    const read = this.#recorded
    const method = host && findTranslatedMethod(read, host)
    if (host !== undefined && method !== undefined) return sendToTranslator(read, host, method, signal)
    const connecting = connect(read.endpoint ?? mainEndpointName)
    if (connecting === undefined) return { status: 404, contentType: '', body: noBytes }
    try {
      const socket = await unlessAborted(connecting, signal)
      return await (read.message === undefined
        ? sendHttpRead(read, socket, signal)
        : sendGrpcRead(read, socket, signal))
    } finally {
      // Ignore a failed connection here, because its error was already thrown above.
      connecting.then(socket => socket.destroy()).catch(() => undefined)
    }
  }
}

async function sendHttpRead(
  { verb, url, headers, body }: RecordedRequest,
  socket: Socket,
  signal: AbortSignal
): Promise<ReadAnswer> {
  const all = findHeaderValue(headers, 'host') === undefined ? [...headers, 'host', 'localhost'] : [...headers]
  // Set `content-length`, because many WebDAV servers cannot read a chunked body.
  if (body !== undefined && findHeaderValue(headers, 'content-length') === undefined)
    all.push('content-length', `${body.byteLength}`)
  const request = startRequest({ method: verb, path: url, headers: all, signal, createConnection: () => socket }).end(
    body
  )
  // This listener only prevents an unhandled `error` event. Errors are still thrown: by `once` until the response arrives, and by the loop
  // below afterwards.
  request.on('error', () => undefined)
  const [response] = (await once(request, 'response', { signal })) as [IncomingMessage]
  const { 'content-type': contentType = '' } = response.headers
  if (contentType.startsWith('text/event-stream')) throw new Error('an event stream has no whole answer')
  const chunks: Buffer[] = []
  let bytes = 0
  for await (const chunk of response as AsyncIterable<Buffer>) {
    chunks.push(chunk)
    if ((bytes += chunk.byteLength) > bodyBytesMax) break
  }
  return { status: response.statusCode ?? 0, contentType, body: Buffer.concat(chunks, Math.min(bytes, bodyBytesMax)) }
}

async function sendGrpcRead(read: RecordedRequest, socket: Socket, signal: AbortSignal): Promise<ReadAnswer> {
  const list = omitHeaders(read.headers, new Set(['host']))
  const headers: Record<string, string> = {
    ':path': read.url,
    ':authority': findHeaderValue(read.headers, 'host') ?? 'localhost'
  }
  for (let at = 0; at < list.length; at += 2) headers[list[at] as string] = list[at + 1] as string
  const session = startGrpcSession(socket)
  try {
    const { status, message = noBytes } = await callGrpcUnary(session, headers, read.message ?? noBytes, signal)
    return {
      status: status === 'UNIMPLEMENTED' ? 404 : httpStatusByGrpcStatus[status],
      contentType: grpcType,
      body: message
    }
  } finally {
    session.destroy()
  }
}

function findTranslatedMethod(
  { endpoint, revision, verb, url, message }: RecordedRequest,
  host: IsolatedHost
): RoutedMethod | undefined {
  const facade = host.facades.find(each => each.revision === revision && each.role === 'past')
  if (facade === undefined || endpoint !== undefined) return undefined
  return ContractRoutes.of(facade).find(message === undefined ? verb : 'POST', url.replace(/\?.*/s, ''))
}

async function sendToTranslator(
  read: RecordedRequest,
  host: IsolatedHost,
  method: RoutedMethod,
  signal: AbortSignal
): Promise<ReadAnswer> {
  const { url, revision, caller, message } = read
  const { className } = host.facades.find(each => each.revision === revision) ?? host.plan
  const header = createCallHeader({ version: revision, className }, method.name, replayHostCallTimeoutMs)
  const call = (verb: string, args: readonly unknown[]) =>
    callWithHttpEnvelope(
      { method: method.name, args, verb, headers: omitHeaders(read.headers, droppedTranslatorHeaders) },
      envelope => host.call({ ...header, revision, caller }, envelope, signal)
    )
  const toTranslatedResponse = (status: number, contentType: string, body: Uint8Array): ReadAnswer => {
    return { status, contentType, body: Buffer.from(body), isTranslated: true }
  }
  try {
    if (message !== undefined)
      return toTranslatedResponse(200, grpcType, (await call('POST', [message])).value as Uint8Array)
    const args = extractMethodArguments(parseRequestHead({ method: 'GET', url, headers: {} }), method, noBytes)
    const { status, body } = await awaitHttpResponse(call('GET', args), method, revision)
    return toTranslatedResponse(status, 'application/json', body)
  } catch (thrown) {
    if (!(thrown instanceof CallError) || signal.aborted) throw thrown
    return toTranslatedResponse(toProblemResponse(thrown).status, '', noBytes)
  }
}
