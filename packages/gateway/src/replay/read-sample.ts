// The sample of recent reads that a rehearsal replays. It holds live credentials, so it is never stored, logged or shown. Only
// the table of private routes is stored.

import type { IncomingHttpHeaders } from 'node:http'
import { RouteTable, type SampledRead, type StrangerRead } from '@instar/driver'
import type { AdmittedRequest } from '../http/admitted-request.js'
import type { SuccessfulReadRequest } from '../http/delivery.js'
import { neverForwardedHeaders } from '../http/headers.js'
import { credentialHeaderPattern } from '../http/headers.js'
import type { PrivateRouteTable } from './private-routes.js'
import { RecordedRead } from './recorded-read.js'
import { sampleAgeMsMax, sampledRoutesMax, sampleRefreshIntervalMs } from './sample-limits.js'
import { hasCredentialParameter, toStrangerCaller, toStrangerRequest } from './stranger-request.js'

interface SampleEntry {
  readonly read: SampledRead
  readonly credentials: string
  readonly atMs: number
}

const callersPerRouteMax = 2
/** The address that a stranger's request names as its origin. It is reserved for documentation, so no program trusts it. */
const strangerAddress = '192.0.2.1'

/**
 * Static assets are not sampled, because their file names change with each release. The replay instead loads the assets that the new pages
 * link to.
 */
const assetPath = /\.(m?js|css|map|wasm|woff2?|[ot]tf|eot|ico|svg|png|jpe?g|gif|webp|avif)$/i
const assetDestination = /^(script|style|font)$/
const logoutUrl = /(log|sign)[_-]?o(ut|ff)(?![a-z])/i
/** The headers that are removed from sampled requests. A replay needs complete, uncompressed responses, and has its own timeouts. */
const unsampledHeaders = new Set([
  ...neverForwardedHeaders,
  'accept-encoding',
  'range',
  'if-range',
  'if-match',
  'if-none-match',
  'if-modified-since',
  'if-unmodified-since',
  'content-length',
  'grpc-timeout',
  'grpc-encoding',
  'grpc-accept-encoding'
])

/** Keeps the newest successful read requests for up to 200 routes. For each route, it keeps the requests of up to two callers. */
export class RecentReadSampler {
  readonly #routes = new RouteTable<SampleEntry[]>(sampledRoutesMax)
  readonly #now: () => number
  readonly #privateRoutes: PrivateRouteTable | undefined

  /** @param now returns monotonic milliseconds */
  constructor(now: () => number, privateRoutes?: PrivateRouteTable) {
    this.#privateRoutes = privateRoutes
    this.#now = now
  }

  /** Records a read that has succeeded. Ignores static assets and logout URLs. */
  add(request: AdmittedRequest, successfulRead: SuccessfulReadRequest): void {
    const { verb, url, path, headers } = request.head
    if (assetPath.test(path) || assetDestination.test(headers['sec-fetch-dest'] ?? '') || logoutUrl.test(url)) return
    const entries = this.#routes.use(successfulRead.route, createList)
    const credentials = request.caller + joinCredentialHeaders(headers)
    const replaced = entries.find(each => each.credentials === credentials) ?? entries[callersPerRouteMax - 1]
    const atMs = this.#now()
    if (replaced !== undefined && atMs - replaced.atMs < sampleRefreshIntervalMs) return
    if (replaced !== undefined) entries.splice(entries.indexOf(replaced), 1)
    const { caller } = request
    const sent = request.buildForwardedHeaders(selectDroppedHeaders(headers.authorization ?? url))
    const recorded = { ...successfulRead, caller, credentials, verb, url, headers: sent }
    entries.unshift({ read: new RecordedRead(recorded), credentials, atMs })
    if (credentials !== caller || hasCredentialParameter(url))
      this.#privateRoutes?.add(recorded.route, atMs, () => toStrangerRequest(recorded))
  }

  /** Returns a stranger's request for each route that a logged-in caller has read. It goes to the program itself, and to no translator. */
  strangers(): StrangerRead[] {
    return (this.#privateRoutes?.list() ?? []).flatMap(request => {
      if (!('url' in request)) return []
      const { route, verb, url, endpoint, isExact } = request
      const caller = toStrangerCaller(request)
      const origin = ['x-forwarded-for', strangerAddress, 'instar-caller', caller]
      const headers = [...Object.entries(request.headers).flat(), ...origin]
      const payload = verb === 'gRPC' ? { message: new Uint8Array() } : {}
      const recorded = { route, revision: 0, endpoint, caller, credentials: '', verb, url, headers, ...payload }
      return Object.assign(new RecordedRead(recorded), { isExact })
    })
  }

  /** Returns the reads of the last seven days. They are in round-robin order over the routes, because a replay may run out of time. */
  reads(): SampledRead[] {
    const routes = this.#routes.values()
    return Array.from({ length: callersPerRouteMax }, (_, at) => routes.flatMap(entries => entries[at] ?? []))
      .flat()
      .flatMap(({ read, atMs }) => (this.#now() - atMs < sampleAgeMsMax ? read : []))
  }
}

/**
 * Returns the headers to remove from a sampled request. Headers that the request's signature covers are not removed: S3 clients sign
 * headers such as `accept-encoding`, and a server rejects the request without them.
 */
function selectDroppedHeaders(signature: string): ReadonlySet<string> {
  const signed = /SignedHeaders=([^,&]+)/.exec(signature)?.[1]?.split(/;|%3B/i)
  if (signed === undefined) return unsampledHeaders
  return new Set([...unsampledHeaders].filter(name => neverForwardedHeaders.has(name) || !signed.includes(name)))
}

function createList(): SampleEntry[] {
  return []
}

function joinCredentialHeaders(headers: IncomingHttpHeaders): string {
  let credentials = ''
  for (const name in headers) if (credentialHeaderPattern.test(name)) credentials += `\n${String(headers[name])}`
  return credentials
}
