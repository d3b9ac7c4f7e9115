// The sample of recent reads that a rehearsal replays. It holds live credentials, so it is never stored, logged or shown.

import type { IncomingHttpHeaders } from 'node:http'
import { RouteTable, type SampledRead } from '@instar/driver'
import type { AdmittedRequest } from '../http/admitted-request.js'
import type { SuccessfulReadRequest } from '../http/delivery.js'
import { neverForwardedHeaders } from '../http/headers.js'
import { credentialHeaderPattern } from '../http/headers.js'
import { RecordedRead } from './recorded-read.js'

interface SampleEntry {
  readonly read: SampledRead
  readonly credentials: string
  readonly atMs: number
}

export const sampledRoutesMax = 200
const callersPerRouteMax = 2
/** A newer request replaces a sampled one only after this time, so that sampling stays cheap on a busy route. */
export const sampleRefreshIntervalMs = 1000
export const sampleAgeMsMax = 7 * 86_400_000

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

  /** @param now returns monotonic milliseconds */
  constructor(now: () => number) {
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
    const read = new RecordedRead({ ...successfulRead, caller, credentials, verb, url, headers: sent })
    entries.unshift({ read, credentials, atMs })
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
