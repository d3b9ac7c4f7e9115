import { CallError, isCallErrorCode, messageOf } from '@instar/formats'
import type { Contract } from '@instar/simulator-runtime'
import { findMethodWithOpaqueSchema, fingerprintContract } from '@instar/simulator-runtime/web'
import type { FetchClientOptions } from './options.js'

/** One HTTP request. `path` is relative to the client's URL, and `body` is tagged JSON. */
export interface PeerHttpRequest {
  readonly verb: string
  readonly path: string
  readonly body: string | null
  readonly headers: Readonly<Record<string, string>>
  readonly signal: AbortSignal
}

/** Sends the HTTP requests of one client. Each request carries the fingerprint of the client's contract: a hash of its methods and types. */
export class FetchTransport {
  /** The functions that run after a response has set cookies. */
  readonly cookieListeners = new Set<() => void>()
  /** The calls of the client that have not ended yet. Any of them may set cookies. */
  readonly runningCalls = new Set<Promise<unknown>>()
  readonly #options: FetchClientOptions
  readonly #url: string
  readonly #fingerprint: string
  /**
   * The id that the peer has reported for the client's contract. The client sends the id with later requests. So an open web page keeps
   * using the same contract, even if a later contract has the same fingerprint (the hash of its methods and types).
   */
  #contractId: string | undefined

  /** @throws TypeError if `url` is invalid, or if `url` or `version` is needed but missing */
  constructor(contract: Contract, options: FetchClientOptions) {
    const page = (globalThis as { location?: { href: string } }).location?.href
    if ((options.url ?? page) === undefined)
      throw new TypeError("Outside a page, createClient needs the peer's address: pass { url }.")
    const opaque = options.version === undefined ? findMethodWithOpaqueSchema(contract) : undefined
    if (opaque !== undefined)
      throw new TypeError(
        `A peer cannot recognise ${contract.name}.${opaque.name}, because ${opaque.reason}: pass { version } to createClient.`
      )
    const { origin, pathname } = new URL(options.url ?? '/', page)
    if (!origin.startsWith('http')) throw new TypeError('The url of createClient must begin with http:// or https://.')
    this.#url = origin + pathname.replace(/\/$/, '')
    this.#options = options
    this.#fingerprint = fingerprintContract(contract)
  }

  /** Keeps a call in `runningCalls` until it ends. */
  trackCall<T>(call: Promise<T>): Promise<T> {
    this.runningCalls.add(call)
    return call.finally(() => this.runningCalls.delete(call))
  }

  /** Sends a request once, and returns a successful response. @throws CallError, and the errors of `fetch` */
  async send({ verb, path, body, headers, signal }: PeerHttpRequest): Promise<Response> {
    const { version, token, fetch = globalThis.fetch } = this.#options
    const known = version === undefined ? this.#contractId && `; id=${this.#contractId}` : `; version=${version}`
    const response = await fetch(this.#url + path, {
      method: verb,
      body,
      signal,
      credentials: 'include',
      redirect: 'manual',
      headers: {
        ...headers,
        'content-type': 'application/json',
        'instar-version': `contract=${this.#fingerprint}${known ?? ''}`,
        ...(token !== undefined && { 'instar-token': token })
      }
    })
    const contractId = response.headers.get('instar-contract')
    if (contractId !== null) this.#contractId = contractId
    if (response.headers.has('instar-sets-cookies')) for (const listener of this.cookieListeners) listener()
    if (response.ok && contractId !== null) return response
    throw this.#toError(response, await response.text())
  }

  /** Converts an error from `fetch`, or from reading a response body, into a `CallError`. */
  toCallError(thrown: unknown): CallError {
    if (thrown instanceof CallError) return thrown
    const message = `The connection to ${this.#url} has failed: ${messageOf(thrown)}`
    return new CallError('Unreachable', { message, executed: 'unknown' })
  }

  #toError({ status, headers }: Response, body: string): CallError {
    const problem = headers.get('content-type') === 'application/problem+json' ? parseProblemJson(body) : undefined
    const retryAfterMs = 1000 * Number(headers.get('retry-after'))
    if (problem !== undefined)
      return retryAfterMs > 0 ? new CallError(problem.code, { ...problem.detail, retryAfterMs }) : problem
    const http = { status, headers: [...headers].flat(), body }
    const reason = `HTTP status ${status}`
    if (headers.has('instar-contract')) return new CallError('Failed', { message: reason, reason, http })
    // A browser hides the real status of a redirect, and reports 0 instead.
    const message = `${this.#url} has sent ${status === 0 ? 'a redirect' : reason} in place of a peer's response: check the url and the proxy.`
    // A peer of Instar 0.5.0 responds to a temporary error with an empty event stream.
    const isTemporary =
      status >= 500 || status === 408 || status === 429 || headers.get('content-type') === 'text/event-stream'
    return new CallError(isTemporary ? 'Unreachable' : 'OutOfContract', { message, executed: 'unknown', http })
  }
}

/**
 * Converts a peer's JSON error response (problem details) into a `CallError`. An unknown code becomes `NotAdmitted` or `InvalidInput`.
 * Returns undefined for any other text.
 */
export function parseProblemJson(text: string): CallError | undefined {
  try {
    const { title: _, status, code, detail: message, ...rest } = JSON.parse(text) as Record<string, unknown>
    if (typeof code !== 'string' || typeof message !== 'string' || !('executed' in rest)) return undefined
    const otherCode = status === 401 || status === 403 ? 'NotAdmitted' : 'InvalidInput'
    return new CallError(isCallErrorCode(code) ? code : otherCode, { ...rest, message })
  } catch {
    // The text is not a peer's JSON error response. The caller then reports that something other than a peer has responded.
    return undefined
  }
}

/** Returns the delay before the next attempt: the error's `retryAfterMs`, plus an exponential backoff with jitter of up to five seconds. */
export function computeFetchBackoffMs(failures: number, { detail: { retryAfterMs = 0 } }: CallError): number {
  return retryAfterMs + Math.min(250 * 2 ** failures, 5000) * (0.5 + Math.random() / 2)
}

/** Runs a function that encodes the arguments of a call. @throws CallError InvalidInput if that function throws */
export function encodeArgumentsOrThrow<T>(method: string, encode: () => T): T {
  try {
    return encode()
  } catch (thrown) {
    throw new CallError('InvalidInput', { message: `The arguments of ${method} cannot be sent: ${messageOf(thrown)}.` })
  }
}
