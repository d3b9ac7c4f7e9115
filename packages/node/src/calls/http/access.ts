import type { IncomingHttpHeaders } from 'node:http'
import { crossSiteReason } from './cross-site-request.js'
import { isLoopback } from './listen-address.js'
import type { ShownToken } from './token-schema.js'
import { Refusal } from './problem.js'
import type { RequestHead } from './request-head.js'
import type { Target } from './route-request.js'
import type { HttpSettings } from './settings.js'
import type { Tokens } from './tokens.js'

const ownPaths = '/.instar/'

/** Returns the caller's token, or undefined for a caller that needs no token. @throws Refusal */
export function authenticate(
  { secret, headers, path }: RequestHead,
  address: string | undefined,
  settings: HttpSettings,
  tokens: Pick<Tokens, 'find'>
): ShownToken | undefined {
  if (secret !== undefined) {
    const token = tokens.find(secret)
    if (token === undefined) throw unauthorized('This peer does not know the token, or has revoked it')
    return token
  }
  const isOwnPath = path.startsWith(ownPaths)
  if (settings.public === true && !isOwnPath) return undefined
  const otherWay = isOwnPath ? '' : ' If the service has its own logins, start the peer with --http-public.'
  // Require a token for forwarded requests: a local reverse proxy connects from loopback, but its callers can be anywhere.
  const isForwarded = (headers.forwarded ?? headers['x-forwarded-for'] ?? headers['x-real-ip']) !== undefined
  if (settings.requireToken === true || !isLoopback(address) || isForwarded)
    throw unauthorized('This request needs the header "Authorization: Bearer <token>"', otherWay)
  const foreign =
    allowedOrigin(headers, settings) === undefined
      ? (crossSiteReason(headers) ?? whyEmbedded(headers))
      : crossSiteReason({ host: headers.host })
  if (foreign === undefined) return undefined
  throw new Refusal(
    'Forbidden',
    `The service refuses this request, because ${foreign}. Send a token, or allow a web page with --http-origin.${otherWay}`
  )
}

function unauthorized(reason: string, otherWay = ''): Refusal {
  const message = `${reason}. The operator makes a token with \`instar service token create\`.${otherWay}`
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

/** Matches paths that web frameworks interpret differently: dot segments, encoded separators, control characters and double encoding. */
const ambiguousPath = /\/(\.|%2e){1,2}(\/|$)|[\\;]|%(2f|5c|3b|[01]|25[\da-f]{2})/i
/** Headers that let a caller override the HTTP method or the path in some web frameworks. */
const overridingHeader = /^x.((http.)?method(.override)?|(original|rewrite).ur[il])$/

/** Checks that a token's scope allows a request. @throws Refusal Forbidden */
export function assertInScope(token: ShownToken, head: RequestHead, { className, method, contract }: Target): void {
  const { name, methods } = token
  assertClass(token, className)
  if (methods === undefined) return
  if (method === undefined || !methods.includes(method.name))
    throw new Refusal('Forbidden', `The token ${name} can only call ${methods.join(', ')}.`)
  // Refuse ambiguous requests, because the program's own router could send them to a route outside the token's scope.
  const { verb, url, path, headers } = head
  if (
    ambiguousPath.test(path) ||
    contract.findLoosely(verb, path) !== method ||
    Object.keys(headers).some(each => overridingHeader.test(each)) ||
    (url !== path && new URLSearchParams(url.slice(path.length)).has('_method'))
  )
    throw new Refusal(
      'Forbidden',
      `The token ${name} is limited to some methods, and this request could be mistaken for a call of another method. Send a plain path, and override neither method nor URL.`
    )
}

/** @throws Refusal Forbidden */
export function assertClass(token: ShownToken, className: string): void {
  if (token.class !== undefined && token.class !== className)
    throw new Refusal('Forbidden', `The token ${token.name} can only call the class ${token.class}, not ${className}.`)
}
