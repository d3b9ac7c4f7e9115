import type { ClientRequest, IncomingMessage } from 'node:http'
import type { Socket } from 'node:net'
import { CallError, errorCodeOf } from '@instar/formats'
import { waitForNextIoBatch } from './batch.js'
import type { AdmittedHttpExchange } from './exchange.js'
import { findHeaderValue, neverForwardedHeaders, omitHeaders } from './headers.js'
import type { HttpLimits } from './limits.js'
import type { BufferedResponse } from './problem.js'
import { copyChunkIfInSharedBuffer, freeSentChunk, type ProgramConnectionPool } from './program-connection-pool.js'

export interface HttpPipeInit {
  readonly exchange: AdmittedHttpExchange
  readonly connections: ProgramConnectionPool
  readonly version: number
  /**
   * Set for a request with an Idempotency-Key. A response of up to `keptBytesMax` is then stored for retries, and the request keeps running
   * for `callMs` after its caller disconnects.
   */
  readonly keeping: Pick<HttpLimits, 'keptBytesMax' | 'callMs'> | undefined
  /** Runs once, with the program's status, or with undefined if the program closed the connection without a response. */
  readonly onStatus: (status: number | undefined) => void
  /** Runs instead of `onStatus` if the request ends because its caller has disconnected. */
  readonly onAbandoned: () => void
  /** Runs if the response is an open-ended stream: server-sent events or a WebSocket. */
  readonly onStream: () => void
}

const lengthHeader = new Set(['content-length'])
const bodilessVerbs = new Set(['GET', 'HEAD', 'OPTIONS', 'DELETE'])
const droppedRequestHeaders = new Set([...neverForwardedHeaders, 'content-length'])

/** Forwards one request to the running program, and the response back to the caller. Backpressure works in both directions. */
export class HttpPipe {
  /**
   * Resolves when the request no longer needs the program. The value is the response, if it was stored for retries. Rejects with a
   * CallError.
   */
  readonly done: Promise<BufferedResponse | undefined>
  readonly #init: HttpPipeInit
  readonly #outcome = Promise.withResolvers<BufferedResponse | undefined>()
  readonly #upstream: ClientRequest
  #upstreamResponse: IncomingMessage | undefined
  #storedChunks: Buffer[] | undefined
  #abandonTimer: NodeJS.Timeout | undefined
  #isOver = false
  #isCheckDue = false
  /** Whether the program has ever sent faster than the caller reads. */
  #hadBackpressure = false
  /** The number of bytes transferred at the last poll, and the time at which a poll last saw that number change. */
  #lastProgress: { readonly bytes: number; readonly atMs: number } | undefined

  constructor(init: HttpPipeInit) {
    const { exchange, connections } = init
    const { head, body, request, response } = exchange
    this.#init = init
    this.done = this.#outcome.promise
    if (init.keeping !== undefined) this.#storedChunks = []
    const upstream = connections.request(head.verb, head.url, buildUpstreamHeaders(exchange), exchange.isWebSocket)
    this.#upstream = upstream
    upstream.on('response', upstreamResponse => this.#guard(() => this.#forwardResponse(upstreamResponse)))
    // A complete response stays valid even if the connection then breaks, for example because the program has rejected an upload.
    upstream.on('error', error => this.#upstreamResponse?.complete === true || this.#onUpstreamFailure(error))
    upstream.on('upgrade', (upstreamResponse, socket, first) =>
      this.#guard(() => this.#bridgeWebSocket(upstreamResponse, socket, first))
    )
    response.on('close', this.#onCallerDisconnect)
    if (body !== undefined) {
      upstream.end(body.byteLength === 0 ? undefined : body)
      return
    }
    exchange.canRepeat = false
    upstream.flushHeaders()
    for (const chunk of exchange.bufferedChunks) upstream.write(chunk)
    request.pipe(upstream)
  }

  /** Ends the request, because the program is being stopped. */
  cut(): void {
    const message = 'The program was stopped while it worked on the request.'
    this.#end(new CallError('Upgrading', { message, executed: 'unknown', retryAfterMs: 10 }))
  }

  /**
   * Returns how long an upload or download has made no progress. The measurement begins with the first call of this method. Returns
   * Infinity if the request is neither an upload nor a download.
   *
   * A response counts as a download if its headers describe a file. Any other response may be an endless stream, so it counts as a download
   * only once the caller has caused backpressure.
   */
  measureStallMs(): number {
    const { request, response, body } = this.#init.exchange
    // Treat backpressure as progress, because the kernel accepts bytes for a slow caller only in large bursts. A caller that stops reading
    // altogether is handled by the listener, which closes the connection.
    if (response.writableNeedDrain) return 0
    const { 'content-length': length, 'content-disposition': disposition } = this.#upstreamResponse?.headers ?? {}
    const isDownload = (length ?? disposition) !== undefined || this.#hadBackpressure
    if (!isDownload && body !== undefined) return Infinity
    const bytes = request.socket.bytesRead + (isDownload ? request.socket.bytesWritten : 0)
    if (this.#lastProgress?.bytes !== bytes) this.#lastProgress = { bytes, atMs: performance.now() }
    return performance.now() - this.#lastProgress.atMs
  }

  readonly #onCallerDisconnect = (): void => {
    if (this.#storedChunks === undefined) this.#end(undefined)
    else this.#abandonTimer ??= setTimeout(() => this.#end(undefined), this.#init.keeping?.callMs)
  }

  /** Catches errors from forwarding a response, so that a malformed response cannot crash the peer. */
  #guard(passOn: () => void): void {
    try {
      passOn()
    } catch (thrown) {
      this.#onUpstreamFailure(thrown as Error)
    }
  }

  #forwardResponse(upstreamResponse: IncomingMessage): void {
    const { exchange, version, onStatus, onStream } = this.#init
    const { response } = exchange
    const { statusCode: status = 0 } = upstreamResponse
    this.#upstreamResponse = upstreamResponse.pause()
    upstreamResponse.on('error', error => this.#onUpstreamFailure(error))
    if (status < 200) throw new Error(`its status is ${status}`)
    const headers = omitHeaders(upstreamResponse.rawHeaders, neverForwardedHeaders)
    headers.push('instar-version', `${version}`)
    onStatus(status)
    exchange.writeHead(status, headers)
    if (findHeaderValue(headers, 'content-length') === undefined) {
      // Send the headers without waiting for the body, because a stream's first bytes can take a long time.
      process.nextTick(() => upstreamResponse.complete || response.flushHeaders())
      if (findHeaderValue(headers, 'content-type')?.startsWith('text/event-stream') === true) onStream()
    }
    let bytes = 0
    upstreamResponse.on('data', (received: Buffer) => {
      const chunk = copyChunkIfInSharedBuffer(received)
      bytes += chunk.byteLength
      if (bytes > (this.#init.keeping?.keptBytesMax ?? 0)) this.#storedChunks = undefined
      this.#storedChunks?.push(chunk)
      if (exchange.aborted) this.#onCallerDisconnect()
      // Passing the last chunk to `end` saves a system call.
      else if (upstreamResponse.complete && upstreamResponse.readableLength === 0) response.end(chunk)
      else if (this.#storedChunks === undefined) this.#streamChunk(upstreamResponse, chunk)
      else response.write(chunk)
    })
    upstreamResponse.on('end', () => {
      // If the connection breaks, Node still emits `end` for a body without a length. Ignore that event, because the pipe has already failed.
      if (this.#isOver) return
      if (!response.writableEnded) response.end()
      this.#end(
        this.#storedChunks && {
          status,
          headers: omitHeaders(headers, lengthHeader),
          body: Buffer.concat(this.#storedChunks)
        },
        true
      )
    })
    void waitForNextIoBatch().then(() => upstreamResponse.resume())
  }

  /**
   * Writes a chunk of the body, and pauses the upstream on backpressure. Node sends all chunks of one read together, so backpressure shows
   * only on the next tick.
   */
  #streamChunk(upstreamResponse: IncomingMessage, chunk: Buffer): void {
    const { response } = this.#init.exchange
    if (response.write(chunk, error => error ?? freeSentChunk(chunk)) || this.#isCheckDue) return
    this.#isCheckDue = true
    process.nextTick(() => {
      this.#isCheckDue = false
      if (!response.writableNeedDrain || response.writableLength === 0) return
      this.#hadBackpressure = true
      upstreamResponse.pause()
      response.once('drain', () => upstreamResponse.resume())
    })
  }

  /** Pipes the sockets of the caller and the program to each other, after the program has accepted a WebSocket. */
  #bridgeWebSocket({ rawHeaders }: IncomingMessage, program: Socket, first: Buffer): void {
    const { exchange, version, onStatus, onStream } = this.#init
    const caller = exchange.request.socket
    if (!exchange.isWebSocket) throw new Error('it has switched protocols without being asked')
    onStatus(101)
    exchange.writeHead(101, [...rawHeaders, 'instar-version', `${version}`])
    exchange.response.flushHeaders()
    caller.write(first)
    program.on('error', () => caller.destroy()).on('close', () => caller.destroySoon())
    caller.on('close', () => program.destroy())
    // When the caller has finished sending, close the connection to the program, because the program may never close its side.
    caller.on('end', () => program.destroySoon())
    caller.pipe(program).pipe(caller)
    onStream()
  }

  #onUpstreamFailure(error: Error): void {
    if (this.#isOver) return
    const isUnsent = errorCodeOf(error) === 'ECONNREFUSED'
    if (!isUnsent && !this.#init.exchange.response.headersSent) this.#init.onStatus(undefined)
    const message = `The program did not answer: ${error.message}.`
    this.#end(new CallError('Unreachable', { message, executed: isUnsent ? 'no' : 'unknown', retryAfterMs: 100 }))
  }

  #end(outcome: BufferedResponse | CallError | undefined, hasResponse = false): void {
    if (this.#isOver) return
    this.#isOver = true
    clearTimeout(this.#abandonTimer)
    const { request, response, body } = this.#init.exchange
    response.off('close', this.#onCallerDisconnect)
    if (outcome === undefined && !hasResponse && !response.headersSent) this.#init.onAbandoned()
    if (body === undefined) request.unpipe(this.#upstream)
    // A connection can be reused only if both the request and the response are complete.
    if (!hasResponse || !this.#upstream.writableEnded) this.#upstream.destroy()
    if (outcome instanceof CallError) this.#outcome.reject(outcome)
    else this.#outcome.resolve(outcome)
  }
}

/** Returns the headers for the program. The peer sets the body length or chunked encoding itself, which prevents request smuggling. */
function buildUpstreamHeaders(exchange: AdmittedHttpExchange): string[] {
  const headers = exchange.buildForwardedHeaders(droppedRequestHeaders)
  const bytes = exchange.body?.byteLength ?? exchange.contentLength
  if (bytes === undefined) headers.push('transfer-encoding', 'chunked')
  else if (bytes > 0 || !bodilessVerbs.has(exchange.head.verb)) headers.push('content-length', `${bytes}`)
  if (exchange.head.headers.host === undefined) headers.push('host', 'localhost')
  if (exchange.isWebSocket) headers.push('connection', 'Upgrade', 'upgrade', 'websocket')
  return headers
}
