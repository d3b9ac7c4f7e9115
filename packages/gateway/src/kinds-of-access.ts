// Lists the kinds of access that an HTTP or gRPC listener must accept, for the trial of an update of Instar.
//
// The list follows from the operator's settings, so the previous release need not have recorded anything. It repeats the rules of
// `http/access.ts` on purpose: a mistake in shared code would also remove the check that finds it.

import type { OutgoingHttpHeaders } from 'node:http'
import type { HttpSettings } from './http/settings.js'

/** A listener with the operator's rules for its callers. */
export interface AccessRules extends Pick<HttpSettings, 'public' | 'requireToken' | 'origins'> {
  /** `http://host:port` or `tcp://host:port`. */
  readonly url: string
  /** The path of the check, for HTTP. */
  readonly path: string
  /** Whether the check is a call of gRPC's health service. A program that lacks the service still answers it. */
  readonly isGrpc?: boolean
  /** The secret of a token that may read. */
  readonly secret: string
}

/** The request of one kind of caller. */
export interface KindOfAccess {
  /** Other peers can read the name, so it contains no setting. */
  readonly name: string
  readonly method?: string
  readonly path?: string
  /** The headers that reach the service too. */
  readonly headers?: OutgoingHttpHeaders
  readonly credential?: OutgoingHttpHeaders
  /** The statuses with which a sound listener may answer in place of the service. */
  readonly excused?: readonly number[]
}

/** Returns one request for each kind of caller that the rules admit. */
export function kindsOfAccess({ url, path, isGrpc, secret, ...rules }: AccessRules): KindOfAccess[] {
  const token = { name: 'a caller with Instar-Token', credential: { 'instar-token': secret } }
  const bearer = { name: 'a caller with a bearer token', credential: { authorization: `Bearer ${secret}` } }
  // Real callers without a token share the check's limits, and may have used them up.
  const local = { name: 'a local caller without a token', excused: [429, 503] }
  const stranger = { ...local, name: 'a public caller' }
  // Instar's own paths are not public. At another path, status 404 shows that the listener has admitted the caller.
  if (path.startsWith('/.instar/')) Object.assign(stranger, { path: '/instar-check', excused: [404, ...local.excused] })
  const takesLocal = rules.requireToken !== true && /^http:\/\/(127\.|0\.0\.0\.0:|\[::1?\])/.test(url)
  const direct = [token, bearer, ...(takesLocal ? [local] : []), ...(rules.public === true ? [stranger] : [])]
  const headers = { host: 'instar-check.localhost', 'x-forwarded-for': '192.0.2.1' }
  const proxied = direct.flatMap(each =>
    each === local ? [] : { ...each, name: `${each.name} behind a proxy`, headers }
  )
  if (isGrpc === true) return [...direct, ...proxied]
  const inUrl = { name: 'a token in the URL', path: `${path}${path.includes('?') ? '&' : '?'}instar-token=${secret}` }
  const pages = (rules.origins ?? []).flatMap(origin => [
    {
      name: 'a CORS preflight',
      method: 'OPTIONS',
      headers: { origin, 'access-control-request-method': 'GET' },
      excused: [204]
    },
    { ...direct.at(-1), name: 'an allowed web page', headers: { origin, 'sec-fetch-site': 'cross-site' } }
  ])
  return [...direct, ...proxied, inUrl, ...pages]
}
