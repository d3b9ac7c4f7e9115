import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import type { HttpExchange } from '@instar/simulator-runtime/host'

// When the peer passes an HTTP call to its host process, it wraps the call in an envelope that carries the HTTP headers. The arguments are
// sent as `[verb, headers, arguments]`, and the result as `[status, headers, result]`. The host recognizes such a call by the caller's
// name, which only the peer can set.

type Request = readonly [verb: string, headers: readonly string[], args: Uint8Array]
type Result = readonly [status: number | undefined, headers: readonly string[], result: Uint8Array]

export function toEnvelope(...request: Request): Uint8Array {
  return encodeValue(request)
}

export function fromEnvelope(bytes: Uint8Array): Result {
  return decodeValue(bytes) as Result
}

/**
 * Unwraps an HTTP call in the host process, runs it, and wraps the result. The call may send several requests to the program. The result
 * carries the cookies from all responses. The status and other headers come from the last request that used the same HTTP verb as the
 * caller.
 */
export async function answerInEnvelope(
  envelope: Uint8Array,
  call: (args: Uint8Array, http: HttpExchange) => Promise<Uint8Array>
): Promise<Uint8Array> {
  const [callerVerb, list, args] = decodeValue(envelope) as Request
  const headers: Record<string, string> = {}
  for (let at = 0; at < list.length; at += 2) headers[list[at] as string] = list[at + 1] as string
  let last: { status?: number; headers: string[] } = { headers: [] }
  const cookies: string[] = []
  const result = await call(args, {
    headers,
    answered(verb, status, { 'set-cookie': setCookie, ...others }) {
      cookies.push(...toList({ 'set-cookie': setCookie }))
      if (verb === callerVerb) last = { status, headers: toList(others) }
    }
  })
  return encodeValue([last.status, [...last.headers, ...cookies], result] satisfies Result)
}

function toList(headers: Parameters<HttpExchange['answered']>[2]): string[] {
  return Object.entries(headers).flatMap(([name, values]) => [values ?? []].flat().flatMap(value => [name, value]))
}
