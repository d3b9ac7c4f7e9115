import { hash } from 'node:crypto'
import { CallError } from '@instar/formats'
import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import type { EncodedCallResult, HttpExchange } from '@instar/simulator-runtime/peer'
import { withCacheHeaders } from './cache-headers.js'

// When the peer passes an HTTP call to its host process, it wraps the call in an envelope that carries the HTTP headers. The arguments are
// sent as `[verb, headers, arguments, isForeign, isBound]`, and the result as `[status, headers, result]`. The host recognizes a wrapped call by the
// name of the caller. Only the peer can set that name. `isBound` binds a stored outcome to the headers that the class reads.

type Request = readonly [
  verb: string,
  headers: readonly string[],
  args: Uint8Array,
  isForeign?: boolean | undefined,
  isBound?: boolean | undefined
]
type Result = readonly [status: number | undefined, headers: readonly string[], result: Uint8Array]

export function toRequestEnvelope(...request: Request): Uint8Array {
  return encodeValue(request)
}

/** The reverse of {@link toRequestEnvelope}. */
export function fromRequestEnvelope(bytes: Uint8Array): Request {
  return decodeValue(bytes) as Request
}

export function fromResultEnvelope(bytes: Uint8Array): Result {
  return decodeValue(bytes) as Result
}

/**
 * Unwraps an HTTP call in the host process, runs it, and wraps the result.
 *
 * If the service is a program, one call may send several requests to that program. The result then carries the cookies from all responses.
 * Its status and other headers come from the response to the last request that used the caller's HTTP verb. If the service is a class, it
 * sets the status and headers itself.
 */
export async function serveEnvelopedCall(
  envelope: Uint8Array,
  call: (args: Uint8Array, http: HttpExchange) => Promise<EncodedCallResult>
): Promise<Uint8Array> {
  const [callerVerb, list, args, isForeign, isBound] = fromRequestEnvelope(envelope)
  const headers: Record<string, string> = {}
  for (let at = 0; at < list.length; at += 2) headers[list[at] as string] = list[at + 1] as string
  let last: { status?: number | undefined; headers: string[] } = { headers: [] }
  const cookies: string[] = []
  const read: string[] = []
  const onRead = (name: string): void => {
    if (!read.includes(name)) read.push(name)
  }
  const http: HttpExchange = {
    headers,
    isForeign,
    onRead,
    binding: isBound === true ? createHeaderBinding(headers, read, onRead) : undefined,
    answered(verb, status, { 'set-cookie': setCookie, ...others }) {
      cookies.push(...flattenHeaders({ 'set-cookie': setCookie }))
      if (verb === callerVerb) last = { status, headers: flattenHeaders(others) }
    }
  }
  try {
    const result = await call(args, http)
    const { head } = result
    if (head !== undefined || read.length > 0)
      last = { status: head?.status, headers: withCacheHeaders(head?.headers.flat() ?? [], read) }
    return encodeValue([last.status, [...last.headers, ...cookies], result] satisfies Result)
  } catch (thrown) {
    if (!(thrown instanceof CallError) || (read.length === 0 && thrown.detail.location === undefined)) throw thrown
    // Proxies cache some error responses, such as 404, and the gateway stores each `Failed` of an Idempotency-Key. So these need `Vary` too.
    const { http: given = isBound === true && thrown.code === 'Failed' ? plainFailure : undefined } = thrown.detail
    if (given === undefined) throw thrown
    const rejection = { ...given, headers: withCacheHeaders(given.headers, read) }
    throw new CallError(thrown.code, { ...thrown.detail, http: rejection })
  }
}

/** The response to a `Failed` that has none of its own. Because it lacks a body, the gateway describes the error. */
const plainFailure = { status: 422, headers: [] }

function createHeaderBinding(
  headers: HttpExchange['headers'],
  read: readonly string[],
  onRead: (name: string) => void
): HttpExchange['binding'] {
  const hashValues = (names: readonly string[]): string =>
    hash('sha256', JSON.stringify(names.map(name => headers[name])), 'base64url')
  return {
    digest: () => (read.length === 0 ? undefined : [read, hashValues(read)]),
    matches([names, stored]) {
      // The repeated response depends on the same headers as the first one.
      names.forEach(onRead)
      return hashValues(names) === stored
    }
  }
}

function flattenHeaders(headers: Parameters<HttpExchange['answered']>[2]): string[] {
  return Object.entries(headers).flatMap(([name, values]) => [values ?? []].flat().flatMap(value => [name, value]))
}
