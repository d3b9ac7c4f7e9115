import type { ClientHttp2Session, ClientHttp2Stream, IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http2'
import { CallError, messageOf } from '@instar/formats'
import { extractGrpcStatus, loadHttp2Module, type GrpcStatus } from '@instar/simulator-runtime/codec'
import type { GrpcCall } from './grpc-call.js'
import { splitRepeatedHeaders } from './status.js'

export interface GrpcPipeInit {
  readonly call: GrpcCall
  readonly session: ClientHttp2Session
  readonly version: number
  /** Whether the method streams. Undefined if no contract describes it. */
  readonly isStream: boolean | undefined
  /** A call whose request is no larger than this can be retried. */
  readonly repeatableBytesMax: number
  /**
   * Receives the call's gRPC status, or undefined if the call failed without one. For a long-lived stream, it receives OK while the stream
   * is still open. It runs a second time if the stream then ends with another status.
   */
  readonly onStatus: (status: GrpcStatus | undefined) => void
  /** Runs instead of `onStatus` if the caller cancels or times out before a response arrives. */
  readonly onAbandoned: () => void
  /** Runs once if the call is a stream, which may never end. */
  readonly onStream: () => void
}

/**
 * How often the pipe polls a call to detect whether it is a stream. A unary call closes each direction right after its single message. So a
 * call that has kept a direction open for two polls counts as a stream.
 */
const streamPollIntervalMs = 250
/** After this many polls (ten seconds) without a response, a call that has no deadline counts as a stream. It then no longer delays a switch. */
const silentPollsMax = 40
/**
 * If the program returns DEADLINE_EXCEEDED this close to the caller's deadline, the timeout is attributed to that deadline, and not to the
 * program.
 */
const nearDeadlineMs = 100

/**
 * Forwards one unary or streaming call to the program, and its responses back to the caller. Backpressure and cancellation work in both
 * directions.
 */
export class GrpcPipe {
  /** Resolves when the call no longer needs the program. Rejects with a CallError. */
  readonly done: Promise<undefined>
  readonly #init: GrpcPipeInit
  readonly #outcome = Promise.withResolvers<undefined>()
  readonly #upstream: ClientHttp2Stream
  /** Cancels the upstream call. Node's `close` is not used, because it would first end the request as if it were complete. */
  readonly #cancel = new AbortController()
  readonly #pollTimer: NodeJS.Timeout | undefined
  #pollCount = 0
  #hadResponse = false
  #isStream = false
  #isCounted = false
  #isOver = false

  constructor(init: GrpcPipeInit) {
    const { call, session } = init
    this.#init = init
    this.done = this.#outcome.promise
    const upstream = (this.#upstream = session.request(call.buildUpstreamHeaders(), { signal: this.#cancel.signal }))
    let failure = 'it sent no gRPC status'
    upstream.on('error', (error: Error) => (failure = messageOf(error.cause ?? error)))
    upstream.on('close', () => this.#onUpstreamFailure(failure))
    upstream.on('response', (headers: IncomingHttpHeaders, _flags: number, raw: string[]) =>
      this.#guard(() => this.#forwardResponse(headers, raw))
    )
    upstream.on('drain', () => this.#isOver || call.stream.resume())
    call.addEventListener('abort', this.#onCallerAbort)
    const write = (chunk: Buffer): void => {
      if (!upstream.write(chunk)) call.stream.pause()
    }
    call.forward({ write, end: () => upstream.end() }, init.repeatableBytesMax)
    if (init.isStream !== false) this.#pollTimer = setInterval(() => this.#detectStream(), streamPollIntervalMs)
    // Defer this until the constructor has returned. Once the call is marked as a stream, the program gate may call `cut` immediately,
    // which needs a fully constructed pipe.
    if (init.isStream === true) queueMicrotask(() => this.#markAsStream())
  }

  /** Ends the call, because the program is being stopped. */
  cut(): void {
    const message = 'The program was stopped while it worked on the call.'
    this.#end(new CallError('Upgrading', { message, executed: 'unknown', retryAfterMs: 10 }))
  }

  #forwardResponse(headers: IncomingHttpHeaders, raw: readonly string[]): void {
    const { call, version } = this.#init
    const upstream = this.#upstream
    const passed = { ...splitRepeatedHeaders(headers, raw), 'instar-version': `${version}` }
    // A call that fails immediately has its status in the response headers ("Trailers-Only").
    if (headers['grpc-status'] !== undefined) return this.#finish(headers, passed)
    if (Number(headers[':status']) !== 200) throw new Error(`its HTTP status is ${String(headers[':status'])}`)
    call.respond(passed)
    call.stream.on('drain', () => upstream.resume())
    upstream.on('data', (chunk: Buffer) => this.#isOver || call.write(chunk) || upstream.pause())
    upstream.on('end', () => this.#onUpstreamFailure('it sent no gRPC status'))
    upstream.on('trailers', (trailers: IncomingHttpHeaders, _flags: number, rawTrailers: string[]) =>
      this.#guard(() => {
        // Flush the buffered chunks: each call of `read` emits one chunk as a `data` event. Backpressure is ignored here. That is safe
        // because the buffer is small, and it keeps a slow caller from occupying the program.
        while (upstream.read() !== null);
        this.#finish(trailers, splitRepeatedHeaders(trailers, rawTrailers))
      })
    )
  }

  /** Catches errors from forwarding a response, so that a malformed response cannot crash the peer. */
  #guard(passOn: () => void): void {
    try {
      if (!this.#isOver) passOn()
    } catch (thrown) {
      this.#onUpstreamFailure(messageOf(thrown))
    }
  }

  #finish(trailers: IncomingHttpHeaders, passed: OutgoingHttpHeaders): void {
    const { call, onStatus } = this.#init
    const status = extractGrpcStatus(trailers)
    if (status === 'DEADLINE_EXCEEDED' && call.remainingMs() < nearDeadlineMs) this.#countUnfinished()
    else if (status !== 'OK' || !this.#isCounted) onStatus(status)
    this.#isCounted = true
    call.removeEventListener('abort', this.#onCallerAbort)
    call.finish(passed)
    this.#end(undefined, true)
  }

  #detectStream(): void {
    const { call } = this.#init
    const isWaiting = !call.isEnded && call.requests.isAtMessageBoundary
    const isSilent = this.#pollCount >= silentPollsMax && call.remainingMs() === Infinity
    if (this.#hadResponse) {
      clearInterval(this.#pollTimer)
      this.#countUnfinished()
    }
    if (this.#hadResponse || (++this.#pollCount > 1 && isWaiting) || isSilent) this.#markAsStream()
    this.#hadResponse = call.responses.count > 0
  }

  #markAsStream(): void {
    if (this.#isStream) return
    this.#isStream = true
    this.#init.onStream()
  }

  /** Records the outcome of a call that has no gRPC status yet. If the program has sent at least one message, the call counts as a success. */
  #countUnfinished(): void {
    const { call, onStatus, onAbandoned } = this.#init
    if (this.#isCounted) return
    this.#isCounted = true
    if (call.responses.count > 0) onStatus('OK')
    else if (!this.#isStream) onAbandoned()
  }

  readonly #onCallerAbort = (): void => {
    this.#countUnfinished()
    this.#end(undefined)
  }

  #onUpstreamFailure(why: string): void {
    if (this.#isOver) return
    const { call, onStatus } = this.#init
    const { id, rstCode } = this.#upstream
    // A server that is closing the connection sends REFUSED_STREAM for calls that it has not started. Such calls have not run.
    const isUnsent =
      id === undefined || (rstCode === loadHttp2Module().constants.NGHTTP2_REFUSED_STREAM && !call.stream.headersSent)
    if (!isUnsent && !this.#isCounted) onStatus(undefined)
    const message = `The program did not answer: ${why}.`
    this.#end(new CallError('Unreachable', { message, executed: isUnsent ? 'no' : 'unknown', retryAfterMs: 100 }))
  }

  #end(error: CallError | undefined, hasResponse = false): void {
    if (this.#isOver) return
    this.#isOver = true
    const { call } = this.#init
    clearInterval(this.#pollTimer)
    call.removeEventListener('abort', this.#onCallerAbort)
    call.stopForwarding()
    if (hasResponse && this.#upstream.writableFinished) this.#upstream.resume()
    else this.#cancel.abort()
    if (error === undefined) this.#outcome.resolve(undefined)
    else this.#outcome.reject(error)
  }
}
