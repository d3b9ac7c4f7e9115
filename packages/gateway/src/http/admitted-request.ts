import type { IncomingHttpHeaders } from 'node:http'
import { toCallerName, toCallerNameSeenByService, type CallError, type Token } from '@instar/formats'
import type { CallOutcome, Cancellation } from '@instar/rpc'
import type { MemberConnection } from '../member-connection.js'
import { findAllowedOrigin, hasProxyTokenForForeignPage } from './access.js'
import { resolveQuotaAccount } from './connection-limiter.js'
import { isCrossOrigin } from './cross-site-request.js'
import { selfCheckHeaderValue } from './headers.js'
import { isLoopback } from './listen-address.js'
import type { CallerQuota } from '../access/quota.js'
import { redactUrlToken, type RequestHead } from './request-head.js'
import type { HttpSettings } from './settings.js'

export interface AdmittedRequestInit {
  readonly remoteAddress: string | undefined
  readonly head: RequestHead
  readonly token: Token | undefined
  readonly settings: HttpSettings
  readonly memory: CallerQuota
  readonly member?: MemberConnection | undefined
}

/** Matches the headers in which a proxy describes its caller. The pattern accepts any separator, because CGI and WSGI treat `_` like `-`. */
const proxyHeader = /^(forwarded$|x.forwarded.|x.real.ip$)/

/** The base class of an authorized HTTP request and a gRPC call. It holds the caller, the headers and the request's share of the memory quota. */
export abstract class AdmittedRequest implements Cancellation {
  readonly head: RequestHead
  readonly token: Token | undefined
  readonly caller: string
  /** The tunnelled connection, if the request comes from the program of a member of the network. */
  readonly member: MemberConnection | undefined
  /** Whether the request has no token and came through a public listener. */
  readonly isPublic: boolean
  /**
   * The account under which quotas count this request. Each IP address of a public caller has its own account, so that one caller cannot
   * lock out the others.
   */
  readonly account: string
  readonly isWebSocket: boolean
  /** Whether the request can be retried. Becomes false once part of the request body or part of the response has been forwarded. */
  canRepeat = true
  /** The number of this request's bytes that are buffered in memory. */
  protected heldBytes = 0
  protected readonly init: AdmittedRequestInit

  constructor(init: AdmittedRequestInit, isWebSocket = false) {
    this.init = init
    this.head = init.head
    this.token = init.token
    this.isPublic = init.token === undefined && init.settings.public === true
    const listener = this.isPublic ? 'public' : 'local'
    this.member = init.member
    this.caller = toCallerName(
      init.member
        ? { kind: 'http', member: init.member.peer }
        : init.token
          ? { kind: 'http', token: init.token.name }
          : { kind: 'http', listener }
    )
    this.account = this.isPublic
      ? resolveQuotaAccount(this.init.remoteAddress, init.head.headers['x-forwarded-for']?.toString())
      : this.caller
    this.isWebSocket = isWebSocket
  }

  /** Whether the peer has sent the request itself, to check its listener. */
  get isOwnCheck(): boolean {
    return this.head.headers['instar-check'] === selfCheckHeaderValue
  }

  /**
   * Whether the request is cross-origin and not authorized: a page of another origin has sent it, that page has no token, and the operator
   * has not allowed that origin.
   */
  get isForeign(): boolean {
    const [{ headers }, { settings }] = [this.head, this.init]
    if (this.token !== undefined) return hasProxyTokenForForeignPage(this.head, settings)
    return isCrossOrigin(headers) && findAllowedOrigin(headers, settings) === undefined
  }

  abstract readonly aborted: boolean
  abstract addEventListener(type: 'abort', listener: () => void): void
  abstract removeEventListener(type: 'abort', listener: () => void): void

  /**
   * Returns the headers to send to the service, as alternating names and values. Omits the headers in `dropped`, and adds the caller's name
   * and address.
   */
  buildForwardedHeaders(dropped: ReadonlySet<string>): string[] {
    const headers = this.isPublic ? this.#publicHeaders() : this.head.headers
    const kept: string[] = []
    for (const name in headers) {
      const value = headers[name]
      if (typeof value === 'string' && !dropped.has(name) && name !== 'x-forwarded-for')
        kept.push(name, redactUrlToken(value))
    }
    const before = headers['x-forwarded-for']?.toString()
    const address = this.init.remoteAddress ?? 'unknown'
    kept.push('x-forwarded-for', before === undefined ? address : `${before}, ${address}`)
    kept.push('instar-caller', toCallerNameSeenByService(this.caller))
    return kept
  }

  /**
   * Records the request's outcome in the error rate of the member that sent it. `method` must not contain the request path, because it may
   * be reported to other peers.
   */
  reportOutcome(outcome: CallOutcome | undefined, method = this.head.verb): void {
    if (outcome !== undefined) this.member?.socket.reportOutcome(outcome, method)
  }

  /** Releases this request's share of the memory quota. Call it when the response is sent or the caller has disconnected. */
  releaseMemory(): void {
    this.chargeMemory(-this.heldBytes)
  }

  /**
   * Returns the headers of a public request. Services trust `X-Forwarded-*` and similar headers, because a local proxy sets them. So these
   * headers are dropped if the caller is remote. Otherwise the caller could spoof its address or scheme.
   */
  #publicHeaders(): IncomingHttpHeaders {
    const { headers } = this.head
    const isLocal = isLoopback(this.init.remoteAddress)
    const trusted: IncomingHttpHeaders = { 'x-forwarded-proto': 'http', 'x-forwarded-host': headers.host }
    for (const name in headers) if (isLocal || !proxyHeader.test(name)) trusted[name] = headers[name]
    return trusted
  }

  protected memoryQuotaError(): CallError | undefined {
    return this.init.memory.errorIfExceeded(this.account)
  }

  protected chargeMemory(bytes: number): void {
    this.heldBytes += bytes
    this.init.memory.add(this.account, bytes)
  }
}
