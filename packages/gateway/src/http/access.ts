import type { IncomingHttpHeaders } from 'node:http'
import { CallError, type Token } from '@instar/formats'
import { detectCrossSiteRequest, isCrossOrigin } from './cross-site-request.js'
import { isLoopback } from './listen-address.js'
import { HttpRejection } from './problem.js'
import type { RequestHead } from './request-head.js'
import type { HttpSettings } from './settings.js'
import type { CallerAuthenticator } from '../access/access.js'

const ownPathPrefix = '/.instar/'

/** Returns the caller's token, or undefined for a caller that needs no token. @throws HttpRejection, CallError NotYet */
export function authenticateHttpRequest(
  head: RequestHead,
  address: string | undefined,
  settings: HttpSettings,
  access: Pick<CallerAuthenticator, 'findTokenBySecret'>
): Token | undefined {
  const { secret, headers, path } = head
  const token = secret === undefined ? undefined : access.findTokenBySecret(secret)
  if (token instanceof CallError) throw token.code === 'NotAdmitted' ? createUnauthorizedError(token.message) : token
  const isOwnPath = path.startsWith(ownPathPrefix)
  if (settings.public === true && !isOwnPath) return token
  if (hasProxyTokenForForeignPage(head, settings)) throw createForeignPageError()
  if (token !== undefined) return token
  const otherWay = isOwnPath ? '' : ' If the service has its own logins, restart the peer with --http-public.'
  // Require a token for a request that a proxy has forwarded. A local reverse proxy connects from loopback, but its callers can be anywhere.
  const isForwarded = (headers.forwarded ?? headers['x-forwarded-for'] ?? headers['x-real-ip']) !== undefined
  if (settings.requireToken === true || !isLoopback(address) || isForwarded)
    throw createUnauthorizedError(
      `This request needs the header "Authorization: Bearer <token>", with a token from \`instar service token create\`.${otherWay}`
    )
  assertNotCrossSite(
    headers,
    settings,
    ` Send a token, or allow a web page with --set http.origins=<origin>.${otherWay}`
  )
  return undefined
}

/**
 * Whether a page of another origin has sent a request, and a proxy has added the token. That token must not authorise the page (CSRF). The
 * page cannot have set the header itself, because only an allowed origin passes the CORS preflight.
 */
export function hasProxyTokenForForeignPage(
  { headers, isSecretInHeader }: RequestHead,
  settings: HttpSettings
): boolean {
  // Without `Sec-Fetch-Site`, the service's own page can look foreign behind a proxy that rewrites `Host`.
  const isKnown = headers['sec-fetch-site'] !== undefined && headers.origin !== undefined
  return (
    isSecretInHeader === true && isKnown && isCrossOrigin(headers) && findAllowedOrigin(headers, settings) === undefined
  )
}

/** Returns the error for a request from a page whose origin the operator has not allowed. */
export function createForeignPageError(): HttpRejection {
  return new HttpRejection(
    'Forbidden',
    'The service refuses this request, because a page of another origin has sent it. Allow that page with --set http.origins=<origin>.'
  )
}

/** Prevents CSRF: rejects a request that a page of another site has made the browser send. @throws HttpRejection Forbidden */
export function assertNotCrossSite(headers: IncomingHttpHeaders, settings: HttpSettings, advice: string): void {
  const foreign =
    findAllowedOrigin(headers, settings) === undefined
      ? (detectCrossSiteRequest(headers) ?? detectCrossSiteEmbedding(headers))
      : detectCrossSiteRequest({ host: headers.host })
  if (foreign !== undefined)
    throw new HttpRejection('Forbidden', `The service refuses this request, because ${foreign}.${advice}`)
}

function createUnauthorizedError(message: string): HttpRejection {
  return new HttpRejection('Unauthorized', message, ['www-authenticate', 'Bearer realm="instar"'])
}

/**
 * Detects requests for an image, script or frame embedded in another site's page. Browsers send no Origin header with these requests.
 * Following a link from another site is allowed.
 */
function detectCrossSiteEmbedding(headers: IncomingHttpHeaders): string | undefined {
  const isEmbedded = headers['sec-fetch-site'] === 'cross-site' && headers['sec-fetch-dest'] !== 'document'
  return isEmbedded ? 'a page of another web site has sent it' : undefined
}

/** Returns the origin of the calling web page, if the operator has allowed it. */
export function findAllowedOrigin({ origin }: IncomingHttpHeaders, { origins }: HttpSettings): string | undefined {
  return origin !== undefined && origins?.includes(origin) === true ? origin : undefined
}
