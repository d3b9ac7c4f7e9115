import type { IncomingHttpHeaders } from 'node:http'
import { CallError, type Token } from '@instar/core'
import { crossSiteReason } from './cross-site-request.js'
import { isLoopback } from './listen-address.js'
import { Refusal } from './problem.js'
import type { RequestHead } from './request-head.js'
import type { HttpSettings } from './settings.js'
import type { Access } from '../access/access.js'

const ownPaths = '/.instar/'

/** Returns the caller's token, or undefined for a caller that needs no token. @throws Refusal, CallError NotYet */
export function authenticate(
  { secret, headers, path }: RequestHead,
  address: string | undefined,
  settings: HttpSettings,
  access: Pick<Access, 'tokenWithSecret'>
): Token | undefined {
  if (secret !== undefined) {
    const token = access.tokenWithSecret(secret)
    if (!(token instanceof CallError)) return token
    throw token.code === 'NotAdmitted' ? unauthorized(token.message) : token
  }
  const isOwnPath = path.startsWith(ownPaths)
  if (settings.public === true && !isOwnPath) return undefined
  const otherWay = isOwnPath ? '' : ' If the service has its own logins, restart the peer with --http-public.'
  // Require a token for forwarded requests: a local reverse proxy connects from loopback, but its callers can be anywhere.
  const isForwarded = (headers.forwarded ?? headers['x-forwarded-for'] ?? headers['x-real-ip']) !== undefined
  if (settings.requireToken === true || !isLoopback(address) || isForwarded)
    throw unauthorized(
      `This request needs the header "Authorization: Bearer <token>", with a token from \`instar service token create\`.${otherWay}`
    )
  assertNotForeign(headers, settings, ` Send a token, or allow a web page with --set http.origins=<origin>.${otherWay}`)
  return undefined
}

/** Rejects a cross-site request, which a page of another site has made the browser send. @throws Refusal Forbidden */
export function assertNotForeign(headers: IncomingHttpHeaders, settings: HttpSettings, advice: string): void {
  const foreign =
    allowedOrigin(headers, settings) === undefined
      ? (crossSiteReason(headers) ?? whyEmbedded(headers))
      : crossSiteReason({ host: headers.host })
  if (foreign !== undefined)
    throw new Refusal('Forbidden', `The service refuses this request, because ${foreign}.${advice}`)
}

function unauthorized(message: string): Refusal {
  return new Refusal('Unauthorized', message, ['www-authenticate', 'Bearer realm="instar"'])
}

/**
 * Detects requests for an image, script or frame embedded in another site's page. Browsers send no Origin header with these requests.
 * Following a link from another site is allowed.
 */
function whyEmbedded(headers: IncomingHttpHeaders): string | undefined {
  const isEmbedded = headers['sec-fetch-site'] === 'cross-site' && headers['sec-fetch-dest'] !== 'document'
  return isEmbedded ? 'a page of another web site has sent it' : undefined
}

/** Returns the origin of the calling web page, if the operator has allowed it. */
export function allowedOrigin({ origin }: IncomingHttpHeaders, { origins }: HttpSettings): string | undefined {
  return origin !== undefined && origins?.includes(origin) === true ? origin : undefined
}
