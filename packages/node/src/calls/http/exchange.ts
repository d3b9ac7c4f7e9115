import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from 'node:http'
import { CallError, shownCaller, type Token, toCallerName } from '@instar/core'
import type { CallOutcome, Cancellation } from '@instar/rpc'
import type { MemberConnection } from '../member-connection.js'
import { accountOf } from './bound-connections.js'
import { isLoopback } from './listen-address.js'
import { Refusal, type Answer } from './problem.js'
import type { Quota } from './quota.js'
import { reply, writeHead } from './reply.js'
import type { RequestHead } from './request-head.js'
import type { HttpSettings } from './settings.js'

interface ExchangeInit {
  readonly response: ServerResponse
  readonly head: RequestHead
  readonly token: Token | undefined
  readonly isWebSocket: boolean
  readonly settings: HttpSettings
  readonly memory: Quota
  readonly member?: MemberConnection | undefined
}

const noBytes = Buffer.alloc(0)
/** Headers in which a proxy describes its caller. CGI and WSGI treat `_` like `-`. */
const proxyHeader = /^(forwarded$|x.forwarded.|x.real.ip$)/

/** One authorized HTTP request and its response. It is also a `Cancellation`, which aborts when the caller disconnects. */
export class Exchange implements Cancellation {
  readonly request: IncomingMessage
  readonly response: ServerResponse
  readonly head: RequestHead
  readonly token: Token | undefined
  readonly caller: string
  /** Present if the program of a member has sent the request. */
  readonly member: MemberConnection | undefined
  /** Whether the request has no token and came through a public listener. */
  readonly isPublic: boolean
  /** The name under which quotas count the request. Public callers count by address, so that one cannot lock out the others. */
  readonly account: string
  readonly isWebSocket: boolean
  /** The whole body, once it is in memory. */
  body: Buffer | undefined
  /** Whether the request can be sent again. Becomes false once part of its body or of the response has been forwarded. */
  canRepeat = true
  readonly #init: ExchangeInit
  #parts: Buffer[] = []
  #heldBytes = 0

  constructor(init: ExchangeInit) {
    this.#init = init
    this.response = init.response
    this.request = init.response.req
    this.head = init.head
    this.token = init.token
    this.isPublic = init.token === undefined && init.settings.public === true
    const listener = this.isPublic ? 'public' : 'local'
    this.member = init.member
    this.caller = toCallerName(
      init.member
        ? { kind: 'member', peer: init.member.peer }
        : init.token
          ? { kind: 'http', token: init.token.name }
          : { kind: 'http', listener }
    )
    this.account = this.isPublic
      ? accountOf(this.request.socket.remoteAddress, init.head.headers['x-forwarded-for']?.toString())
      : this.caller
    this.isWebSocket = init.isWebSocket
    if (this.announcedBytes === 0 || init.isWebSocket) this.body = noBytes
  }

  /** The size of the body according to the headers. Undefined if the body is chunked. */
  get announcedBytes(): number | undefined {
    const { headers } = this.head
    return headers['transfer-encoding'] === undefined ? Number(headers['content-length'] ?? 0) : undefined
  }

  /** The beginning of a body that was too large to read completely. */
  get firstParts(): readonly Buffer[] {
    return this.#parts
  }

  get aborted(): boolean {
    return this.response.destroyed
  }

  addEventListener(_type: 'abort', listener: () => void): void {
    this.response.on('close', listener)
  }

  removeEventListener(_type: 'abort', listener: () => void): void {
    this.response.off('close', listener)
  }

  /** Reads the body until it ends or exceeds `bytesMax`. Sets `body` if it has ended. @throws CallError Busy, InvalidInput */
  async read(bytesMax: number): Promise<void> {
    if (this.body !== undefined || (this.announcedBytes ?? this.#heldBytes) > bytesMax) return
    const { request } = this
    if (request.readable)
      await new Promise<void>((resolve, reject) => {
        const stop = (refusal?: CallError): void => {
          request.pause().off('data', onData).off('end', stop).off('close', stop)
          if (refusal === undefined) resolve()
          else reject(refusal)
        }
        const onData = (part: Buffer): void => {
          // Join the parts if there are many tiny ones, because each buffer has a memory overhead.
          if (this.#parts.push(part) > 1024) this.#parts = [Buffer.concat(this.#parts)]
          this.#hold(part.byteLength)
          const refusal = this.#init.memory.refusal(this.account)
          if (refusal !== undefined || this.#heldBytes > bytesMax) stop(refusal)
        }
        request.on('data', onData).on('end', stop).on('close', stop).resume()
      })
    if (this.#heldBytes > bytesMax) return
    if (!request.readableEnded) throw new CallError('InvalidInput', { message: 'The body is incomplete.' })
    this.body = Buffer.concat(this.#parts.splice(0))
  }

  /** Returns the whole body. @throws Refusal TooLarge, and the errors of {@link read} */
  async readAll(bytesMax: number): Promise<Buffer> {
    await this.read(bytesMax)
    if (this.body !== undefined) return this.body
    throw new Refusal('TooLarge', `The body of this request can have at most ${bytesMax} bytes.`)
  }

  /**
   * Returns the headers to send to the service, as alternating names and values. Omits the headers in `dropped`, and adds the caller's name
   * and address.
   */
  headersWithout(dropped: ReadonlySet<string>): string[] {
    const headers = this.isPublic ? this.#publicHeaders() : this.head.headers
    const kept: string[] = []
    for (const name in headers) {
      const value = headers[name]
      if (typeof value === 'string' && !dropped.has(name) && name !== 'x-forwarded-for') kept.push(name, value)
    }
    const before = headers['x-forwarded-for']?.toString()
    const address = this.request.socket.remoteAddress ?? 'unknown'
    kept.push('x-forwarded-for', before === undefined ? address : `${before}, ${address}`)
    kept.push('instar-caller', shownCaller(this.caller))
    return kept
  }

  /** Counts the request for the error rate of the member that has sent it. `method` must not contain the path, because it can reach other peers. */
  report(outcome: CallOutcome | undefined, method = this.head.verb): void {
    if (outcome !== undefined) this.member?.socket.report(outcome, method)
  }

  writeHead(status: number, headers: readonly string[]): void {
    this.canRepeat = false
    writeHead(this.response, this.#init.settings, status, headers)
  }

  reply(answer: Answer): void {
    this.#hold(answer.body.byteLength)
    reply(this.response, this.#init.settings, answer, this.announcedBytes !== 0 && !this.request.complete)
  }

  /** Releases this request's share of the memory quota. Call it when the response is sent or the caller has disconnected. */
  release(): void {
    this.#hold(-this.#heldBytes)
  }

  /** Services believe the headers of a local proxy. So a stranger on another machine must not choose its own address or scheme in them. */
  #publicHeaders(): IncomingHttpHeaders {
    const { headers } = this.head
    const isLocal = isLoopback(this.request.socket.remoteAddress)
    const believed: IncomingHttpHeaders = { 'x-forwarded-proto': 'http', 'x-forwarded-host': headers.host }
    for (const name in headers) if (isLocal || !proxyHeader.test(name)) believed[name] = headers[name]
    return believed
  }

  #hold(bytes: number): void {
    this.#heldBytes += bytes
    this.#init.memory.add(this.account, bytes)
  }
}
