import type { IncomingHttpHeaders } from 'node:http'

/** Matches `localhost` or an IP address, with or without a port. No public web site has such a host name. */
const ownHost = /^(?:localhost|[\d.]+|\[[\da-f:.]+\])(?::\d+)?$/i

/**
 * Detects cross-site requests from a browser. Returns the reason for refusing the request, or undefined if it is allowed.
 *
 * Checking `Origin` is not enough. In a DNS rebinding attack, the attacker's host name resolves to this machine, so the request looks
 * same-origin. The `Host` header is checked too, because it still contains the attacker's host name.
 */
export function crossSiteReason({ host = '', origin }: IncomingHttpHeaders): string | undefined {
  if (!ownHost.test(host)) return `the Host "${host.slice(0, 100)}" is neither localhost nor an IP address`
  if (origin !== undefined && origin.toLowerCase() !== `http://${host.toLowerCase()}`)
    return `the web page ${origin.slice(0, 100)} is not allowed to use it`
  return undefined
}
