import { randomUUID } from 'node:crypto'

/** The secret value of the header `instar-check`, which marks the requests of this process to its own listeners. It grants no access. */
export const selfCheckHeaderValue = randomUUID()

/** Headers that are never forwarded: hop-by-hop headers (RFC 9110, 7.6.1), and those that only the peer may set. */
export const neverForwardedHeaders: ReadonlySet<string> = new Set([
  'connection',
  'keep-alive',
  'proxy-connection',
  'proxy-authorization',
  'te',
  'trailer',
  'transfer-encoding',
  'upgrade',
  'http2-settings',
  'expect',
  'instar-token',
  'instar-version',
  'instar-caller',
  'instar-check',
  // CGI, WSGI and PHP treat any punctuation in a header name like `-`. So a caller could use these spellings to forge `instar-caller`.
  ...Array.from("!#$%&'*+.^_`|~", mark => `instar${mark}caller`)
])

/**
 * Headers that describe one specific message or its exact bytes. They no longer apply once a simulation object has translated the request
 * or the response.
 */
export const bodyHeaders: ReadonlySet<string> = new Set([
  ...neverForwardedHeaders,
  'content-length',
  'content-type',
  'content-encoding',
  'content-md5',
  'content-digest',
  'repr-digest',
  'digest',
  'accept',
  'accept-encoding',
  'range',
  'if-range',
  'accept-ranges',
  'content-range',
  'idempotency-key'
])

/** Matches the lower-case names of the headers in which services expect credentials. */
export const credentialHeaderPattern = /cookie|auth(?!ority)|token|session|key/

/** Returns the headers that are not in `dropped`. Both `headers` and the result alternate names and values. */
export function omitHeaders(headers: readonly string[], dropped: Pick<ReadonlySet<string>, 'has'>): string[] {
  const kept: string[] = []
  for (let at = 0; at < headers.length; at += 2) {
    const name = headers[at] as string
    if (!dropped.has(name.toLowerCase())) kept.push(name, headers[at + 1] as string)
  }
  return kept
}

/** Returns the first value of a header. `headers` alternates names and values, and `name` is in lower case. */
export function findHeaderValue(headers: readonly string[], name: string): string | undefined {
  for (let at = 0; at < headers.length; at += 2)
    if (headers[at]?.length === name.length && headers[at]?.toLowerCase() === name) return headers[at + 1]
  return undefined
}
