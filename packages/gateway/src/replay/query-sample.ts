// The sample of a class's recent queries, which a rehearsal replays. Their arguments and headers can be secrets, so the sample is never
// stored, logged or shown. Only the table of private routes is stored.

import { CallError, isAnonymousCaller, isHttpCaller } from '@instar/formats'
import {
  RouteTable,
  type HostCallHeader,
  type ReadAnswer,
  type ReplayTarget,
  type SampledRead,
  type StrangerRead
} from '@instar/driver'
import { fromRequestEnvelope, fromResultEnvelope, isQueryOffered, toRequestEnvelope } from '@instar/host'
import { decodeValue, encodeValue } from '@instar/simulator-runtime/codec'
import type { FacadeDescription, WatchedQueryResult } from '@instar/simulator-runtime/peer'
import { credentialHeaderPattern, findHeaderValue, omitHeaders } from '../http/headers.js'
import { toProblemResponse } from '../http/problem.js'
import { toJsonText } from '../http/reply.js'
import { createCallHeader } from '../http/route-request.js'
import type { PrivateRouteTable } from './private-routes.js'
import { listKeyHeaders, replayHostCallTimeoutMs } from './recorded-read.js'
import { sampleAgeMsMax, sampledRoutesMax, sampleRefreshIntervalMs } from './sample-limits.js'
import { type StrangerRequest, toStrangerCaller, toStrangerQuery } from './stranger-request.js'

/**
 * The number of sampled calls per method. It is higher than the number per route of a program, because one method is called with many kinds
 * of arguments.
 */
const callsPerMethodMax = 4
const argumentBytesMax = 16 * 1024
const noBytes = Buffer.alloc(0)

/** Keeps the newest successful queries for up to 200 methods. For each method, it keeps up to four different calls. */
export class RecentQuerySampler {
  readonly #methods = new RouteTable<RecordedQuery[]>(sampledRoutesMax)
  readonly #now: () => number
  readonly #privateRoutes: PrivateRouteTable | undefined
  #onFirst: (() => void) | undefined

  /**
   * @param now returns monotonic milliseconds
   * @param onFirst runs when the sample gets its first query
   */
  constructor(now: () => number, onFirst: () => void, privateRoutes?: PrivateRouteTable) {
    this.#privateRoutes = privateRoutes
    this.#now = now
    this.#onFirst = onFirst
  }

  /**
   * Records a successful call. `facades` describes the methods that the host serves. Commands, health probes, and queries with large
   * arguments are not recorded.
   */
  add(header: HostCallHeader, body: Uint8Array, facades: readonly FacadeDescription[]): void {
    const { revision, method } = header
    if (header.isProbe || body.byteLength > argumentBytesMax || !isQueryOffered(facades, revision, method)) return
    const sampled = this.#methods.use(`${method}/${revision}`, () => [])
    const replaced = sampled.find(each => each.isSameCall(header, body)) ?? sampled[callsPerMethodMax - 1]
    const atMs = this.#now()
    if (replaced !== undefined && atMs - replaced.atMs < sampleRefreshIntervalMs) return
    if (replaced !== undefined) sampled.splice(sampled.indexOf(replaced), 1)
    const hasHeaders = isHttpCaller(header.caller) && facades.some(each => each.usesHeaders)
    const query = new RecordedQuery(header, body, atMs, hasHeaders)
    sampled.unshift(query)
    if (query.hasCredentials)
      this.#privateRoutes?.add(method, atMs, () => toStrangerQuery(method, header.caller, fromRequestEnvelope(body)[2]))
    this.#onFirst?.()
    this.#onFirst = undefined
  }

  /** Returns the queries of the last seven days, in round-robin order over the methods. */
  reads(): SampledRead[] {
    const methods = this.#methods.values()
    return Array.from({ length: callsPerMethodMax }, (_, at) => methods.flatMap(sampled => sampled[at] ?? []))
      .flat()
      .filter(({ atMs }) => this.#now() - atMs < sampleAgeMsMax)
  }

  /** Returns a stranger's query for each method that a caller has read with credentials in a header. */
  strangers(): StrangerRead[] {
    return (this.#privateRoutes?.list() ?? []).flatMap(each => ('args' in each ? toStrangerRead(each) : []))
  }
}

/** The stored query belongs to no version. It goes to the newest contract that has its method and accepts its arguments. */
function toStrangerRead(request: Extract<StrangerRequest, { args: unknown }>): StrangerRead {
  const { route: method, args, isExact } = request
  const body = toRequestEnvelope('GET', [], encodeValue(args))
  async function send(target: ReplayTarget, signal: AbortSignal): Promise<ReadAnswer> {
    const { facades = [], plan } = target.host ?? {}
    let response: ReadAnswer = { status: 404, contentType: '', body: noBytes }
    for (const { revision, className } of facades.toSorted((a, b) => b.revision - a.revision)) {
      if (revision > (plan?.object.revision ?? 0) || !isQueryOffered(facades, revision, method)) continue
      const call = createCallHeader({ version: revision, className }, method)
      const query = new RecordedQuery({ ...call, revision, caller: toStrangerCaller(request) }, body, 0, false)
      response = await query.send(target, signal)
      if (response.status !== 400) break
    }
    return response
  }
  return { route: method, isExact, follow: () => undefined, send }
}

/**
 * A sampled query that can be replayed. Its response has the status and the JSON that an HTTP caller would get, so it is compared by the
 * same rules as a program's response.
 */
class RecordedQuery implements SampledRead {
  readonly route: string
  readonly revision: number
  readonly atMs: number
  readonly #header: HostCallHeader
  readonly #body: Uint8Array
  /** The credential headers that the class can read, as alternating names and values. */
  readonly #credentials: readonly string[]

  constructor(
    { version, className, method, revision, caller }: HostCallHeader,
    body: Uint8Array,
    atMs: number,
    hasHeaders: boolean
  ) {
    this.route = method
    this.revision = revision
    this.atMs = atMs
    this.#header = { ...createCallHeader({ version, className }, method, replayHostCallTimeoutMs), revision, caller }
    // Copy the body, because it can be a view that keeps a much larger buffer alive.
    this.#body = new Uint8Array(body)
    const headers = hasHeaders ? fromRequestEnvelope(body)[1] : []
    this.#credentials = omitHeaders(headers, { has: name => !credentialHeaderPattern.test(name) })
  }

  get isAuthenticated(): boolean {
    const { caller } = this.#header
    return !isAnonymousCaller(caller) && !caller.startsWith('public:')
  }

  get hasCredentials(): boolean {
    return this.#credentials.length > 0
  }

  isSameCall({ caller }: HostCallHeader, body: Uint8Array): boolean {
    return caller === this.#header.caller && Buffer.compare(body, this.#body) === 0
  }

  hasSameCaller(other: SampledRead): boolean {
    return (
      #header in other &&
      other.#header.caller === this.#header.caller &&
      other.#credentials.join('\n') === this.#credentials.join('\n')
    )
  }

  /**
   * Returns a copy of the query without its credential headers, or undefined if it has none. The copy keeps the caller's name, because the
   * peer, and not the service, checks tokens and certificates.
   */
  withoutCredentials(): SampledRead | undefined {
    return this.#credentials.length === 0 ? undefined : this.#withoutHeaders(credentialHeaderPattern)
  }

  listKeyHeaders(): readonly string[] {
    return listKeyHeaders(this.#credentials)
  }

  withoutCookies(): SampledRead {
    return findHeaderValue(this.#credentials, 'cookie') === undefined ? this : this.#withoutHeaders(/^cookie$/)
  }

  #withoutHeaders(names: RegExp): RecordedQuery {
    const [verb, headers, args] = fromRequestEnvelope(this.#body)
    const body = toRequestEnvelope(verb, omitHeaders(headers, { has: name => names.test(name) }), args)
    return new RecordedQuery(this.#header, body, this.atMs, true)
  }

  follow(): undefined {
    return undefined
  }

  async send({ host }: ReplayTarget, signal: AbortSignal): Promise<ReadAnswer> {
    const { revision, method, caller } = this.#header
    if (host === undefined || !isQueryOffered(host.facades, revision, method))
      return { status: 404, contentType: '', body: noBytes }
    try {
      const bytes = await host.call(this.#header, this.#body, signal)
      const [redirect, , result = bytes] = isHttpCaller(caller) ? fromResultEnvelope(bytes) : []
      if (redirect !== undefined && redirect >= 300) return { status: redirect, contentType: '', body: noBytes }
      const body = Buffer.from(toJsonText(decodeValue(result)))
      return {
        status: 200,
        contentType: 'application/json',
        body,
        isTranslated: revision < host.plan.object.revision,
        isQueryResult: true
      }
    } catch (thrown) {
      if (!(thrown instanceof CallError) || thrown.code === 'Unreachable' || signal.aborted) throw thrown
      const { location, http } = thrown.detail
      if (location !== undefined) return { status: http?.status ?? 303, contentType: '', body: noBytes }
      return {
        status: toProblemResponse(thrown).status,
        contentType: '',
        body: noBytes,
        isQueryResult: thrown.code === 'Failed'
      }
    }
  }

  async mayVary({ host }: ReplayTarget, signal: AbortSignal): Promise<boolean> {
    if (host === undefined) return true
    try {
      // The response to a watched query says what the query has read. The time does not vary, because it stands still on the copy.
      const bytes = await host.call({ ...this.#header, watchId: 1 }, this.#body, signal)
      const run = decodeValue(isHttpCaller(this.#header.caller) ? fromResultEnvelope(bytes)[2] : bytes)
      return (run as WatchedQueryResult).inputs.some(each => each === 'random' || each === 'members')
    } catch (thrown) {
      // A watched query that calls another peer ends with `Disallowed`.
      return !(thrown instanceof CallError && thrown.code === 'Failed')
    }
  }
}
