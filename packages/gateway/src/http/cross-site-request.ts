import type { IncomingHttpHeaders } from 'node:http'

/** Matches `localhost` or an IP address, with or without a port. No public web site has such a host name. */
const localHostPattern = /^(?:localhost|[\d.]+|\[[\da-f:.]+\])(?::\d+)?$/i

/**
 * Detects cross-site requests from a browser. Returns the reason for refusing the request, or undefined if it is allowed.
 *
 * Checking the `Origin` header is not enough. In a DNS rebinding attack, the attacker's host name resolves to this machine, so the request
 * looks same-origin. The `Host` header is checked too, because it still contains the attacker's host name.
 */
export function detectCrossSiteRequest({ host = '', origin }: IncomingHttpHeaders): string | undefined {
  if (!localHostPattern.test(host)) return `the Host "${host.slice(0, 100)}" is neither localhost nor an IP address`
  if (origin !== undefined && origin.toLowerCase() !== `http://${host.toLowerCase()}`)
    return `the web page ${origin.slice(0, 100)} is not allowed to use it`
  return undefined
}

/**
 * Whether a web page of another origin has sent the request. Uses the CSRF algorithm of Go's `CrossOriginProtection`. The header
 * `Sec-Fetch-Site` decides if it is present, but browsers send it only over HTTPS and to localhost. Without it, the `Origin` header
 * decides. A request with neither header does not come from a page.
 */
export function isCrossOrigin(headers: IncomingHttpHeaders): boolean {
  const { origin, 'sec-fetch-site': site } = headers
  if (site !== undefined) return site !== 'same-origin' && site !== 'none'
  if (origin === undefined) return false
  const page = URL.parse(origin)
  // Also accept `X-Forwarded-Host`, because a proxy may rewrite `Host`. A cross-origin page cannot forge that header, because it would need
  // a CORS preflight.
  const hosts = [headers.host, headers['x-forwarded-host']?.toString().split(',')[0]]
  return (
    page === null ||
    !hosts.some(host => host !== undefined && URL.parse(`${page.protocol}//${host}`)?.host === page.host)
  )
}
