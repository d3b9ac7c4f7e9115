// The sample of a class's recent queries, which a rehearsal replays. Their arguments and headers can be secrets, so the sample is never
// stored, logged or shown.

import { CallError, isAnonymousCaller, isHttpCaller } from '@instar/core'
import { RouteTable, type HostCallHeader, type ReadAnswer, type ReplayTarget, type SampledRead } from '@instar/driver'
import { fromEnvelope, fromRequestEnvelope, offersQuery, toEnvelope } from '@instar/host'
import { decodeValue } from '@instar/simulator-runtime/codec'
import type { FacadeDescription } from '@instar/simulator-runtime/host'
import { valueOf, without } from '../http/headers.js'
import { toProblem } from '../http/problem.js'
import { toJsonText } from '../http/reply.js'
import { callHeader } from '../http/route-request.js'
import { ageMsMax, refreshMs, routesMax } from './read-sample.js'
import { credentialHeader, hostCallMs } from './recorded-read.js'

/** One method is called with many kinds of arguments, so the sample keeps more calls per method than it does per route of a program. */
const callsMax = 4
const argumentBytesMax = 16 * 1024
const noBytes = Buffer.alloc(0)

/** Keeps the newest successful queries of up to 200 methods, with four different calls each. */
export class QuerySample {
  readonly #methods = new RouteTable<RecordedQuery[]>(routesMax)
  readonly #now: () => number
  #onFirst: (() => void) | undefined

  /**
   * @param now returns monotonic milliseconds
   * @param onFirst runs when the sample gets its first query
   */
  constructor(now: () => number, onFirst: () => void) {
    this.#now = now
    this.#onFirst = onFirst
  }

  /** Records a call that has succeeded at a host with these facades. Ignores commands, probes and queries with large arguments. */
  add(header: HostCallHeader, body: Uint8Array, facades: readonly FacadeDescription[]): void {
    const { revision, method } = header
    if (header.isProbe || body.byteLength > argumentBytesMax || !offersQuery(facades, revision, method)) return
    const kept = this.#methods.use(`${method}/${revision}`, () => [])
    const replaced = kept.find(each => each.isSameCall(header, body)) ?? kept[callsMax - 1]
    const atMs = this.#now()
    if (replaced !== undefined && atMs - replaced.atMs < refreshMs) return
    if (replaced !== undefined) kept.splice(kept.indexOf(replaced), 1)
    const hasHeaders = isHttpCaller(header.caller) && facades.some(each => each.usesHeaders)
    kept.unshift(new RecordedQuery(header, body, atMs, hasHeaders))
    this.#onFirst?.()
    this.#onFirst = undefined
  }

  /** Returns the queries of the last seven days, in round-robin order over the methods. */
  reads(): SampledRead[] {
    const methods = this.#methods.values()
    return Array.from({ length: callsMax }, (_, at) => methods.flatMap(kept => kept[at] ?? []))
      .flat()
      .filter(({ atMs }) => this.#now() - atMs < ageMsMax)
  }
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
  /** The headers with credentials that the class can read, as alternating names and values. */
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
    this.#header = { ...callHeader({ version, className }, method, hostCallMs), revision, caller }
    // Copy the body, because it can be a view that keeps a much larger buffer alive.
    this.#body = new Uint8Array(body)
    const headers = hasHeaders ? fromRequestEnvelope(body)[1] : []
    this.#credentials = without(headers, { has: name => !credentialHeader.test(name) })
  }

  get isAuthenticated(): boolean {
    const { caller } = this.#header
    return !isAnonymousCaller(caller) && !caller.startsWith('public:')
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

  /** Removes only the credential headers. The caller's name stays, because the peer checks tokens and certificates itself. */
  withoutCredentials(): SampledRead | undefined {
    return this.#credentials.length === 0 ? undefined : this.#withoutHeaders(credentialHeader)
  }

  withAuthorizationOnly(): SampledRead | undefined {
    if (valueOf(this.#credentials, 'authorization') === undefined) return undefined
    return valueOf(this.#credentials, 'cookie') === undefined ? this : this.#withoutHeaders(/^cookie$/)
  }

  #withoutHeaders(names: RegExp): RecordedQuery {
    const [verb, headers, args] = fromRequestEnvelope(this.#body)
    const body = toEnvelope(verb, without(headers, { has: name => names.test(name) }), args)
    return new RecordedQuery(this.#header, body, this.atMs, true)
  }

  follow(): undefined {
    return undefined
  }

  async send({ host }: ReplayTarget, signal: AbortSignal): Promise<ReadAnswer> {
    const { revision, method, caller } = this.#header
    if (host === undefined || !offersQuery(host.facades, revision, method))
      return { status: 404, contentType: '', body: noBytes }
    try {
      const bytes = await host.call(this.#header, this.#body, signal)
      const [redirect, , result = bytes] = isHttpCaller(caller) ? fromEnvelope(bytes) : []
      if (redirect !== undefined && redirect >= 300) return { status: redirect, contentType: '', body: noBytes }
      const body = Buffer.from(toJsonText(decodeValue(result)))
      return { status: 200, contentType: 'application/json', body, isTranslated: revision < host.plan.object.revision }
    } catch (thrown) {
      if (!(thrown instanceof CallError) || thrown.code === 'Unreachable' || signal.aborted) throw thrown
      return { status: toProblem(thrown).status, contentType: '', body: noBytes }
    }
  }
}
