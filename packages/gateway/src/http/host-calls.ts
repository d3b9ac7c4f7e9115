import { validateHeaderName, validateHeaderValue } from 'node:http'
import { CallError, messageOf } from '@instar/formats'
import { fromResultEnvelope, toRequestEnvelope } from '@instar/host'
import type { CallHeader } from '@instar/rpc'
import { callWithCodec, contractMethodName, httpRequestToRouteArgument } from '@instar/simulator-runtime/codec'
import { parseTaggedJson, toTaggedJson } from '@instar/simulator-runtime/web'
import { addFetchClientHeaders } from './fetch-protocol.js'
import { toJsonText } from './reply.js'
import type { Router } from '../rpc/router.js'
import type { RoutedMethod } from '../access/contract-routes.js'
import { createForeignPageError } from './access.js'
import type { AdmittedRequest } from './admitted-request.js'
import type { DispatcherInit } from './delivery.js'
import { bodyHeaders, omitHeaders } from './headers.js'
import { HttpRejection, toProblemResponse, type BufferedResponse } from './problem.js'
import type { RequestHead } from './request-head.js'
import { createCallHeader, moveTargetToRevision, type RequestTarget } from './route-request.js'

const neverAborted = new AbortController().signal
/**
 * The headers to drop from queries. Conditional headers are dropped too, because a simulation object needs the program's data, and cannot
 * translate "304 Not Modified".
 */
export const headersDroppedFromQueries = new Set([...bodyHeaders, 'if-none-match', 'if-modified-since'])
const headersDroppedFromFailures = new Set([...bodyHeaders].filter(name => name !== 'content-type'))
const headersDroppedFromRedirects = new Set([...bodyHeaders, 'location', 'cache-control'])

interface HostResult {
  readonly value: unknown
  /** The HTTP status that the program or the class has chosen, if any. The same goes for `headers`. */
  readonly status: number | undefined
  readonly headers: readonly string[]
}

/** Calls a method in the host process. If the call has a session, it keeps running after its caller disconnects. @throws CallError, HttpRejection */
export async function callHost(
  router: Router,
  exchange: AdmittedRequest,
  header: CallHeader,
  args: readonly unknown[],
  isBound?: boolean
): Promise<HostResult> {
  const verb = exchange.head.verb === 'HEAD' ? 'GET' : exchange.head.verb
  const headers = exchange.buildForwardedHeaders(verb === 'GET' ? headersDroppedFromQueries : bodyHeaders)
  const call = {
    from: 'http' as const,
    signal: header.session === undefined ? exchange : neverAborted,
    remainingMs: header.remainingMs
  }
  const { isForeign } = exchange
  const result = callWithHttpEnvelope({ method: header.method, args, verb, headers, isForeign, isBound }, envelope =>
    router(exchange.caller, header, envelope, call)
  )
  return isForeign ? result.catch(rethrowCrossOriginError) : result
}

/** Whether a request names no version, and an installed extension has changed the arguments of its method. */
export function mayFitExtension({ head, member }: AdmittedRequest, { method }: RequestTarget): boolean {
  return (
    method?.isExtended === true && head.version === undefined && head.contract === undefined && member === undefined
  )
}

/** Asks the host for the oldest version that knows the fields of a request, and accepts it. @throws CallError, HttpRejection */
export async function chooseFittingTarget(
  { rpc, limits, served }: DispatcherInit,
  exchange: AdmittedRequest,
  target: RequestTarget,
  args: readonly unknown[]
): Promise<RequestTarget> {
  const header = createCallHeader(target, contractMethodName, limits.callMs)
  const { value } = await callHost(rpc.router, exchange, header, [target.method?.name, args]).catch(
    rethrowAsNotExecuted
  )
  return moveTargetToRevision(target, served(), value)
}

/** Rethrows the error of a built-in call that comes before the request's own call. The request has then certainly not run. */
export function rethrowAsNotExecuted(thrown: unknown): never {
  throw thrown instanceof CallError ? new CallError(thrown.code, { ...thrown.detail, executed: 'no' }) : thrown
}

/**
 * If a class reads HTTP headers, the host protects it against CSRF: it rejects a cross-origin page's calls that can change the state. This
 * function rethrows that rejection as `Forbidden`, and explains how to allow the page.
 */
function rethrowCrossOriginError(thrown: unknown): never {
  if (!(thrown instanceof CallError) || thrown.code !== 'NotAdmitted' || thrown.detail.executed !== 'no') throw thrown
  throw createForeignPageError()
}

/** Wraps a call in an envelope with its HTTP verb and headers, sends it to a host with `pass`, and unwraps the result. @throws CallError */
export async function callWithHttpEnvelope(
  call: {
    method: string
    args: readonly unknown[]
    verb: string
    headers: readonly string[]
    isForeign?: boolean
    isBound?: boolean | undefined
  },
  pass: (envelope: Uint8Array) => Promise<Uint8Array>
): Promise<HostResult> {
  let head: Omit<HostResult, 'value'> = { status: undefined, headers: [] }
  const send = async (bytes: Uint8Array) => {
    const response = await pass(toRequestEnvelope(call.verb, call.headers, bytes, call.isForeign, call.isBound))
    const [status, headers, result] = fromResultEnvelope(response)
    head = { status, headers }
    return result
  }
  // No size limit applies here. The listener has already limited the body, and the encoded arguments can be slightly larger.
  const value = await callWithCodec(call.method, call.args, send, Infinity)
  return { value, ...head }
}

/**
 * Waits for a call, and converts its result to an HTTP response. The service's own errors (`Failed`) become responses too.
 * @throws CallError
 *
 * @param contractId present if the caller is `@instar/client/fetch`
 */
export async function awaitHttpResponse(
  call: Promise<HostResult>,
  method: RoutedMethod,
  version: number,
  contractId?: string
): Promise<BufferedResponse> {
  const convert = contractId === undefined ? toSuccessResponse : toTaggedSuccessResponse
  const { status, headers, body } = await call.then(
    result => convert(result, method),
    (thrown: unknown) => toFailureResponse(thrown, contractId !== undefined)
  )
  const response = { status, headers: [...headers, 'instar-version', `${version}`], body }
  return contractId === undefined ? response : addFetchClientHeaders(response, contractId)
}

/**
 * Builds the success response for `@instar/client/fetch`. The status is always 200, because a page cannot read the result from a redirect
 * or from status 204.
 */
function toTaggedSuccessResponse({ value, headers }: HostResult): BufferedResponse {
  const body = Buffer.from(toTaggedJson(value))
  return { status: 200, headers: [...omitHeaders(headers, bodyHeaders), 'content-type', 'application/json'], body }
}

function toSuccessResponse({ value, status, headers }: HostResult, { http }: RoutedMethod): BufferedResponse {
  const passed = omitHeaders(headers, bodyHeaders)
  // A successful call has a status of 300 or more only if a bundle of Instar 0.5.0 has used `ctx.redirect`.
  if (status !== undefined && status >= 300) return { status, headers: passed, body: new Uint8Array() }
  if (value === undefined) return { status: http?.status ?? status ?? 204, headers: passed, body: new Uint8Array() }
  return {
    status: http?.status ?? (status === undefined || status === 204 ? 200 : status),
    headers: [...passed, 'content-type', 'application/json'],
    body: Buffer.from(toJsonText(value))
  }
}

function toFailureResponse(thrown: unknown, isFetchClient: boolean): BufferedResponse {
  if (!(thrown instanceof CallError) || thrown.code !== 'Failed') throw thrown
  const { status = 0, headers = [], body } = thrown.detail.http ?? {}
  // A page cannot read a redirect. So the fetch client gets the location in an error, together with the cookies.
  const isHiddenRedirect = isFetchClient && thrown.detail.location !== undefined
  if (body !== undefined && !isHiddenRedirect && areHeadersValid(headers))
    return { status, headers: omitHeaders(headers, headersDroppedFromFailures), body: Buffer.from(body) }
  const problem = toProblemResponse(thrown)
  const isDropped = (name: string): boolean =>
    isHiddenRedirect ? headersDroppedFromRedirects.has(name) : name !== 'vary'
  const kept = omitHeaders(headers, { has: isDropped })
  return { ...problem, headers: [...problem.headers, ...(areHeadersValid(kept) ? kept : [])] }
}

/** Whether all header names and values are valid HTTP. The author's code can put any text into the headers of an `HttpFailed`. */
function areHeadersValid(headers: readonly string[]): boolean {
  try {
    headers.forEach((text, at) => (at % 2 === 0 ? validateHeaderName(text) : validateHeaderValue('value', text)))
    return true
  } catch {
    return false
  }
}

/** Converts a request into the arguments of its method. @throws CallError InvalidInput, HttpRejection NotJson */
export function extractMethodArguments(head: RequestHead, method: RoutedMethod, body: Buffer): unknown[] {
  const { verb, url, path, headers } = head
  const parse = head.contract === undefined ? JSON.parse : parseTaggedJson
  const isJson = /^application\/([\w.-]+\+)?json\s*(;|$)/i.test(headers['content-type'] ?? '')
  if ((headers['content-encoding'] ?? 'identity') !== 'identity')
    throw new HttpRejection('NotJson', 'This route takes JSON without compression: remove Content-Encoding.')
  // Prevent CSRF by requiring JSON from web pages, because any site can submit a form. The service cannot detect a form itself, because a
  // simulation object replaces the content type.
  if (!isJson && body.byteLength > 0 && headers.origin !== undefined)
    throw new HttpRejection('NotJson', 'A web page must send the header "Content-Type: application/json".')
  if (method.http !== undefined) {
    const argument = httpRequestToRouteArgument(method.pattern, url, parseJsonBody(body, isJson, parse))
    if (argument === undefined) throw createInvalidInputError('The path has an invalid percent-encoding.')
    return [argument]
  }
  const inQuery = verb === 'POST' ? undefined : (new URLSearchParams(url.slice(path.length)).get('args') ?? '')
  const args =
    (inQuery === undefined ? parseJsonBody(body, isJson, parse) : parseJsonBody(Buffer.from(inQuery), true, parse)) ??
    []
  if (!Array.isArray(args))
    throw createInvalidInputError(`Send the arguments of ${method.name} as a JSON array, such as ["a", 1].`)
  return args
}

const utf8 = new TextDecoder('utf-8', { fatal: true })

/** Parses a body as JSON whatever its content type, because `curl -d` labels JSON as a form. */
function parseJsonBody(bytes: Buffer, isLabelledJson: boolean, parse: (text: string) => unknown): unknown {
  try {
    return bytes.byteLength === 0 ? undefined : parse(utf8.decode(bytes))
  } catch (thrown) {
    const message = `This route needs a JSON body, but the request has none: ${messageOf(thrown)}.`
    throw isLabelledJson ? createInvalidInputError(message) : new HttpRejection('NotJson', message)
  }
}

function createInvalidInputError(message: string): CallError {
  return new CallError('InvalidInput', { message })
}
