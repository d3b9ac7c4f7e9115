import { once } from 'node:events'
import { request as startRequest, type IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { CallError, mainEndpoint, unlessAborted } from '@instar/core'
import { toPattern, type Visited, type ReadAnswer, type ReplayTarget, type SampledRead } from '@instar/driver'
import { httpStatusOfGrpc } from '@instar/simulator-runtime/codec'
import { callUnary, startGrpcSession } from '@instar/simulator-runtime/host'
import { ContractRoutes, type RoutedMethod } from '../access/contract-routes.js'
import type { AnsweredRead } from '../http/delivery.js'
import { bodyHeaders, valueOf, without } from '../http/headers.js'
import { answerOf, argumentsOf, callInEnvelope } from '../http/host-calls.js'
import { toProblem } from '../http/problem.js'
import { parseRequestHead } from '../http/request-head.js'
import { callHeader } from '../http/route-request.js'

/** Matches the lower-case names of the headers in which services expect credentials. */
export const credentialHeader = /cookie|auth(?!ority)|token|session|key/

interface Recorded extends AnsweredRead {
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
export const hostCallMs = 60_000
const grpcType = 'application/grpc'
const notTranslated = new Set([...bodyHeaders].filter(name => name !== 'instar-caller'))
const noBytes = Buffer.alloc(0)

/** A sampled read that can be replayed. It reaches a rehearsed release as it would reach the real one: directly, or through a past translator. */
export class RecordedRead implements SampledRead {
  readonly route: string
  readonly revision: number
  readonly #recorded: Recorded

  constructor(recorded: Recorded) {
    this.route = recorded.route
    this.revision = recorded.revision
    this.#recorded = recorded
  }

  hasSameCaller(other: SampledRead): boolean {
    return #recorded in other && other.#recorded.credentials === this.#recorded.credentials
  }

  withoutCredentials(): SampledRead | undefined {
    const headers = without(this.#recorded.headers, { has: name => credentialHeader.test(name) })
    return headers.length < this.#recorded.headers.length ? new RecordedRead({ ...this.#recorded, headers }) : undefined
  }

  withAuthorizationOnly(): SampledRead | undefined {
    const { headers } = this.#recorded
    if (valueOf(headers, 'authorization') === undefined) return undefined
    if (valueOf(headers, 'cookie') === undefined) return this
    return new RecordedRead({ ...this.#recorded, headers: without(headers, new Set(['cookie'])) })
  }

  follow(link: string, base = ''): SampledRead | undefined {
    const { url, headers } = this.#recorded
    const hosts = [valueOf(headers, 'host') ?? 'localhost', valueOf(headers, 'x-forwarded-host')]
    const asset = URL.parse(link, URL.parse(base, `http://${hosts[0]}${url}`)?.href)
    if (asset === null || !hosts.includes(asset.host)) return undefined
    return new RecordedRead({
      ...this.#recorded,
      route: toPattern(asset.pathname),
      verb: 'GET',
      body: undefined,
      url: asset.pathname + asset.search,
      headers: [...without(headers, new Set(['accept', 'sec-fetch-dest', 'content-length'])), 'accept', '*/*']
    })
  }

  async send({ connect, host }: ReplayTarget, signal: AbortSignal): Promise<ReadAnswer> {
    const read = this.#recorded
    const method = host && translatedMethod(read, host)
    if (host !== undefined && method !== undefined) return askTranslator(read, host, method, signal)
    const connecting = connect(read.endpoint ?? mainEndpoint)
    if (connecting === undefined) return { status: 404, contentType: '', body: noBytes }
    try {
      const socket = await unlessAborted(connecting, signal)
      return await (read.message === undefined ? askHttp(read, socket, signal) : askGrpc(read, socket, signal))
    } finally {
      // Ignore a failed connection here, because its error was already thrown above.
      connecting.then(socket => socket.destroy()).catch(() => undefined)
    }
  }
}

async function askHttp(
  { verb, url, headers, body }: Recorded,
  socket: Socket,
  signal: AbortSignal
): Promise<ReadAnswer> {
  const all = valueOf(headers, 'host') === undefined ? [...headers, 'host', 'localhost'] : [...headers]
  // Many WebDAV servers cannot read a chunked body.
  if (body !== undefined && valueOf(headers, 'content-length') === undefined)
    all.push('content-length', `${body.byteLength}`)
  const request = startRequest({ method: verb, path: url, headers: all, signal, createConnection: () => socket }).end(
    body
  )
  // This listener only prevents an unhandled error. `once` throws the errors before the response, and the loop below throws those after it.
  request.on('error', () => undefined)
  const [response] = (await once(request, 'response', { signal })) as [IncomingMessage]
  const { 'content-type': contentType = '' } = response.headers
  if (contentType.startsWith('text/event-stream')) throw new Error('an event stream has no whole answer')
  const parts: Buffer[] = []
  let bytes = 0
  for await (const part of response as AsyncIterable<Buffer>) {
    parts.push(part)
    if ((bytes += part.byteLength) > bodyBytesMax) break
  }
  return { status: response.statusCode ?? 0, contentType, body: Buffer.concat(parts, Math.min(bytes, bodyBytesMax)) }
}

async function askGrpc(read: Recorded, socket: Socket, signal: AbortSignal): Promise<ReadAnswer> {
  const list = without(read.headers, new Set(['host']))
  const headers: Record<string, string> = {
    ':path': read.url,
    ':authority': valueOf(read.headers, 'host') ?? 'localhost'
  }
  for (let at = 0; at < list.length; at += 2) headers[list[at] as string] = list[at + 1] as string
  const session = startGrpcSession(socket)
  try {
    const { status, message = noBytes } = await callUnary(session, headers, read.message ?? noBytes, signal)
    return { status: status === 'UNIMPLEMENTED' ? 404 : httpStatusOfGrpc[status], contentType: grpcType, body: message }
  } finally {
    session.destroy()
  }
}

function translatedMethod(
  { endpoint, revision, verb, url, message }: Recorded,
  host: Visited
): RoutedMethod | undefined {
  const facade = host.facades.find(each => each.revision === revision && each.role === 'past')
  if (facade === undefined || endpoint !== undefined) return undefined
  return ContractRoutes.of(facade).find(message === undefined ? verb : 'POST', url.replace(/\?.*/s, ''))
}

async function askTranslator(
  read: Recorded,
  host: Visited,
  method: RoutedMethod,
  signal: AbortSignal
): Promise<ReadAnswer> {
  const { url, revision, caller, message } = read
  const { className } = host.facades.find(each => each.revision === revision) ?? host.plan
  const header = callHeader({ version: revision, className }, method.name, hostCallMs)
  const call = (verb: string, args: readonly unknown[]) =>
    callInEnvelope({ method: method.name, args, verb, headers: without(read.headers, notTranslated) }, envelope =>
      host.call({ ...header, revision, caller }, envelope, signal)
    )
  const answered = (status: number, contentType: string, body: Uint8Array): ReadAnswer => {
    return { status, contentType, body: Buffer.from(body), isTranslated: true }
  }
  try {
    if (message !== undefined) return answered(200, grpcType, (await call('POST', [message])).value as Uint8Array)
    const args = argumentsOf(parseRequestHead({ method: 'GET', url, headers: {} }), method, noBytes)
    const { status, body } = await answerOf(call('GET', args), method, revision)
    return answered(status, 'application/json', body)
  } catch (thrown) {
    if (!(thrown instanceof CallError) || signal.aborted) throw thrown
    return answered(toProblem(thrown).status, '', noBytes)
  }
}
