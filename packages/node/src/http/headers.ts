/** Headers that describe one connection (RFC 9110, 7.6.1), or that only the peer may set. They are never passed on. */
export const ownHeaders: ReadonlySet<string> = new Set([
  ...['connection', 'keep-alive', 'proxy-connection', 'proxy-authorization', 'te', 'trailer', 'transfer-encoding'],
  ...['upgrade', 'http2-settings', 'expect', 'instar-token', 'instar-version', 'instar-caller'],
  // CGI and WSGI treat `_` like `-`, so a caller could pose as another with this spelling.
  'instar_caller'
])

/** Headers that describe one request or its exact bytes. A translator makes them wrong, in both directions. */
export const bodyHeaders: ReadonlySet<string> = new Set([
  ...ownHeaders,
  ...['content-length', 'content-type', 'content-encoding', 'content-md5', 'content-digest', 'repr-digest', 'digest'],
  ...['accept', 'accept-encoding', 'range', 'if-range', 'accept-ranges', 'content-range', 'idempotency-key']
])

/** Returns the headers that are not in `dropped`. In both lists of headers, each name is followed by its value. */
export function without(headers: readonly string[], dropped: Pick<ReadonlySet<string>, 'has'>): string[] {
  const kept: string[] = []
  for (let at = 0; at < headers.length; at += 2) {
    const name = headers[at] as string
    if (!dropped.has(name.toLowerCase())) kept.push(name, headers[at + 1] as string)
  }
  return kept
}
