import type { IncomingMessage, ServerResponse } from 'node:http'
import { resetSocket } from '@instar/driver/sockets'
import { findAllowedOrigin } from './access.js'
import { omitHeaders } from './headers.js'
import type { BufferedResponse } from './problem.js'
import type { HttpSettings } from './settings.js'

const corsHeaders = { has: (name: string) => name.startsWith('access-control-') }

/** Writes the status and the headers of a response, and adds the headers that caches and browsers need. */
export function writeResponseHead(
  response: ServerResponse,
  settings: HttpSettings,
  status: number,
  headers: readonly string[]
): void {
  response.writeHead(status, addCorsAndVaryHeaders(response, settings, headers))
}

/**
 * Like {@link writeResponseHead}, but only sets the headers. Use it for a response whose status and body are written by a library.
 *
 * @param isRevalidated whether caches must revalidate the response. A page of an allowed origin then gets its CORS headers with the 304,
 *   so a response without them needs no `Vary: Origin`. That header would hide a service worker's copy from module scripts.
 */
export function setResponseHeaders(
  response: ServerResponse,
  settings: HttpSettings,
  headers: readonly string[],
  isRevalidated: boolean
): void {
  const ignoresOrigin = isRevalidated && findAllowedOrigin(response.req.headers, settings) === undefined
  const all = addCorsAndVaryHeaders(response, ignoresOrigin ? { ...settings, origins: undefined } : settings, headers)
  response.removeHeader('vary')
  for (let at = 0; at < all.length; at += 2) response.appendHeader(all[at] ?? '', all[at + 1] ?? '')
}

function addCorsAndVaryHeaders(response: ServerResponse, settings: HttpSettings, headers: readonly string[]): string[] {
  const origin = findAllowedOrigin(response.req.headers, settings)
  const all = origin === undefined ? [...headers] : withCors(headers, origin, response.req)
  all.push('vary', settings.origins === undefined ? 'Instar-Version' : 'Instar-Version, Origin')
  if (response.hasHeader('vary')) all.push('vary', String(response.getHeader('vary')))
  return all
}

/**
 * Sends a complete response. If a response has already started, closes the connection instead, so that the caller sees it as incomplete.
 *
 * @param isUploading keeps the connection open until the request has ended. A caller that reads only after it has sent everything would
 *   otherwise get a broken pipe in place of the response.
 */
export function sendResponse(
  response: ServerResponse,
  settings: HttpSettings,
  { status, headers, body }: BufferedResponse,
  isUploading = false
): void {
  if (response.headersSent) {
    if (!response.writableEnded) abortResponse(response)
    return
  }
  const hasBody = status !== 204 && status !== 304
  writeResponseHead(
    response,
    settings,
    status,
    hasBody ? [...headers, 'content-length', `${body.byteLength}`] : headers
  )
  if (isUploading && hasBody && !response.shouldKeepAlive) {
    response.write(body)
    response.req.once('end', () => response.end()).resume()
  } else response.end(hasBody ? body : undefined)
}

/** Aborts a response. An HTTP/1.0 caller also gets a TCP reset, because without chunked encoding it could not detect that the body is incomplete. */
export function abortResponse(response: ServerResponse): void {
  if (response.req.httpVersion === '1.0') resetSocket(response.req.socket)
  response.destroy()
}

/** Whether this is a browser's CORS preflight request. Browsers send no token with a preflight. */
export function isPreflight({ method, headers }: IncomingMessage): boolean {
  return method === 'OPTIONS' && headers['access-control-request-method'] !== undefined
}

/** Replaces the service's own CORS headers, because browsers reject a response with duplicate CORS headers. */
function withCors(headers: readonly string[], origin: string, request: IncomingMessage): string[] {
  const all = omitHeaders(headers, corsHeaders)
  const permissions = isPreflight(request)
    ? {
        'allow-methods': request.headers['access-control-request-method'],
        'allow-headers': request.headers['access-control-request-headers'],
        'max-age': '600'
      }
    : { 'expose-headers': all.filter((_, at) => at % 2 === 0).join(', ') }
  for (const [name, value] of Object.entries({ 'allow-origin': origin, 'allow-credentials': 'true', ...permissions }))
    if (value !== undefined) all.push(`access-control-${name}`, value)
  return all
}

/** Encodes a result as JSON. `undefined` becomes null, bytes become base64, and bigints become strings. */
export function toJsonText(value: unknown): string {
  return JSON.stringify(value ?? null, function (this: Record<string, unknown>, key, converted: unknown) {
    // Check the original value, because `Buffer.toJSON` has already turned a Buffer into a plain object.
    const original = this[key]
    if (original instanceof Uint8Array) return Buffer.from(original).toString('base64')
    return typeof converted === 'bigint' ? converted.toString() : converted
  })
}
