import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { CallError, tokenPrefix } from '@instar/formats'

/**
 * The request line and headers of an HTTP request. The requested version and the token are extracted into separate fields, because they are
 * meant for the peer and not for the service.
 */
export interface RequestHead {
  readonly verb: string
  /** The path and query string that the service receives. */
  readonly url: string
  readonly path: string
  readonly headers: IncomingHttpHeaders
  readonly version: number | undefined
  /**
   * The called contract. Present only in requests of `@instar/client/fetch`. The client computes `fingerprint` from its contract, and
   * copies `id` from an earlier response.
   */
  readonly contract?: { readonly fingerprint: string; readonly id: string | undefined } | undefined
  /** The secret of the caller's token. */
  readonly secret: string | undefined
  /** True if the secret has come in a header, and not in the URL. */
  readonly isSecretInHeader?: boolean
}

/**
 * Matches an Instar-Version header that names a contract. The existing header is reused on purpose: a peer with an older Instar rejects
 * this value, whereas it would ignore a new header and silently choose its default version.
 */
const contractVersionPattern = /^contract=([\da-f]{32})(?:; id=([\da-f]{16})|; version=(.*))?$/
const bearerPattern = new RegExp(`^Bearer +(${tokenPrefix}.*)$`, 'i')

/** Parses the request line and the headers. @throws CallError InvalidInput */
export function parseRequestHead(request: Pick<IncomingMessage, 'method' | 'url' | 'headers'>): RequestHead {
  const { method: verb = '', url: target = '' } = request
  if (!target.startsWith('/') || target.includes('#'))
    throw new CallError('InvalidInput', { message: 'The URL of a request must begin with / and contain no #.' })
  const queryAt = target.indexOf('?')
  const path = queryAt < 0 ? target : target.slice(0, queryAt)
  const { url, own } = target.includes('instar-', path.length) ? extractInstarParameters(path, target) : { url: target }
  const token = bearerPattern.exec(request.headers.authorization ?? '')?.[1]
  const headers = token === undefined ? request.headers : { ...request.headers, authorization: undefined }
  const asked = headers['instar-version']?.toString()
  const named = asked === undefined ? null : contractVersionPattern.exec(asked)
  const contract = named === null ? undefined : { fingerprint: named[1] as string, id: named[2] }
  const version = named === null ? (asked ?? own?.get('version')) : named[3]
  if (version !== undefined && !/^[1-9]\d{0,8}$/.test(version))
    throw new CallError('InvalidInput', { message: 'Instar-Version must be a positive whole number, for example 2.' })
  const inHeader = headers['instar-token']?.toString() ?? token
  const [secret, isSecretInHeader] = [inHeader ?? own?.get('token'), inHeader !== undefined]
  const number = version === undefined ? undefined : Number(version)
  return { verb, url, path, headers, version: number, contract, secret, isSecretInHeader }
}

/**
 * Removes the query parameters `instar-version` and `instar-token` from a URL, and returns them. They exist because browsers cannot set
 * headers for an EventSource or a WebSocket.
 */
function extractInstarParameters(path: string, target: string): { url: string; own?: Map<string, string> } {
  const own = new Map<string, string>()
  const others: string[] = []
  for (const pair of target.slice(path.length + 1).split('&')) {
    const [, name, value = ''] = /^instar-(version|token)=(.*)$/.exec(pair) ?? []
    if (name === undefined) others.push(pair)
    else own.set(name, value)
  }
  return { url: others.length === 0 ? path : `${path}?${others.join('&')}`, own }
}

/** Removes the token from a header's value that quotes a URL, such as `Referer` or a proxy's `X-Original-URI`. */
export function redactUrlToken(value: string): string {
  return value.includes('instar-token') ? value.replace(/((?:[?&]|%3F|%26)instar-token(?:=|%3D))[\w-]+/gi, '$1') : value
}
