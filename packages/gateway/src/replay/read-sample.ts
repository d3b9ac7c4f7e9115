// The sample of recent reads that a rehearsal replays. It holds live credentials, so it is never stored, logged or shown.

import type { IncomingHttpHeaders } from 'node:http'
import { RouteTable, type SampledRead } from '@instar/driver'
import type { AdmittedRequest } from '../http/admitted-request.js'
import type { AnsweredRead } from '../http/delivery.js'
import { ownHeaders } from '../http/headers.js'
import { credentialHeader, RecordedRead } from './recorded-read.js'

interface Kept {
  readonly read: SampledRead
  readonly credentials: string
  readonly atMs: number
}

export const routesMax = 200
const callersMax = 2
/** A newer request replaces a sampled one only after this time, so that sampling stays cheap on a busy route. */
export const refreshMs = 1000
export const ageMsMax = 7 * 86_400_000

/**
 * Static assets are not sampled, because their file names change with each release. The replay instead loads the assets that the new pages
 * link to.
 */
const assetPath = /\.(m?js|css|map|wasm|woff2?|[ot]tf|eot|ico|svg|png|jpe?g|gif|webp|avif)$/i
const assetDestination = /^(script|style|font)$/
const logoutUrl = /(log|sign)[_-]?o(ut|ff)(?![a-z])/i
/** The headers that are removed from sampled requests. A replay needs complete, uncompressed responses, and has its own timeouts. */
const notKept = new Set([
  ...ownHeaders,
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

/** Keeps the newest successful reads of up to 200 routes, from two callers each. */
export class ReadSample {
  readonly #routes = new RouteTable<Kept[]>(routesMax)
  readonly #now: () => number

  /** @param now returns monotonic milliseconds */
  constructor(now: () => number) {
    this.#now = now
  }

  /** Records a read that has succeeded. Ignores static assets and logout URLs. */
  add(request: AdmittedRequest, answered: AnsweredRead): void {
    const { verb, url, path, headers } = request.head
    if (assetPath.test(path) || assetDestination.test(headers['sec-fetch-dest'] ?? '') || logoutUrl.test(url)) return
    const kept = this.#routes.use(answered.route, createList)
    const credentials = request.caller + credentialsOf(headers)
    const replaced = kept.find(each => each.credentials === credentials) ?? kept[callersMax - 1]
    const atMs = this.#now()
    if (replaced !== undefined && atMs - replaced.atMs < refreshMs) return
    if (replaced !== undefined) kept.splice(kept.indexOf(replaced), 1)
    const { caller } = request
    const sent = request.headersWithout(droppedHeadersOf(headers.authorization ?? url))
    const read = new RecordedRead({ ...answered, caller, credentials, verb, url, headers: sent })
    kept.unshift({ read, credentials, atMs })
  }

  /** Returns the reads of the last seven days. They are in round-robin order over the routes, because a replay may run out of time. */
  reads(): SampledRead[] {
    const routes = this.#routes.values()
    return Array.from({ length: callersMax }, (_, at) => routes.flatMap(kept => kept[at] ?? []))
      .flat()
      .flatMap(({ read, atMs }) => (this.#now() - atMs < ageMsMax ? read : []))
  }
}

/**
 * Returns the headers to remove from a sampled request. Signed headers stay: S3 clients sign headers such as `accept-encoding`, and a
 * server rejects the request without them.
 */
function droppedHeadersOf(signature: string): ReadonlySet<string> {
  const signed = /SignedHeaders=([^,&]+)/.exec(signature)?.[1]?.split(/;|%3B/i)
  if (signed === undefined) return notKept
  return new Set([...notKept].filter(name => ownHeaders.has(name) || !signed.includes(name)))
}

function createList(): Kept[] {
  return []
}

function credentialsOf(headers: IncomingHttpHeaders): string {
  let credentials = ''
  for (const name in headers) if (credentialHeader.test(name)) credentials += `\n${String(headers[name])}`
  return credentials
}
