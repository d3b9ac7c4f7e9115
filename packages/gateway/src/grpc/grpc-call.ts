import type { OutgoingHttpHeaders, ServerHttp2Stream } from 'node:http2'
import { CallError } from '@instar/formats'
import {
  grpcFrameHeaderBytes,
  loadHttp2Module,
  parseGrpcTimeout,
  readGrpcMessage,
  toGrpcTimeout
} from '@instar/simulator-runtime/codec'
import { AdmittedRequest, type AdmittedRequestInit } from '../http/admitted-request.js'
import { neverForwardedHeaders } from '../http/headers.js'
import { HttpRejection } from '../http/problem.js'
import { splitRepeatedHeaders, toErrorTrailers } from './status.js'

/** Receives the bytes of a request. */
interface RequestSink {
  write(chunk: Buffer): void
  end(): void
}

const droppedRequestHeaders = new Set([...neverForwardedHeaders, 'host', 'content-length'])
/** Stops Node from adding the header `date`, which a gRPC client would see as metadata. */
const withoutDate = { sendDate: false }
const smallMessageBytesMax = 16 * 1024
const timerMsMax = 2 ** 31 - 1

/**
 * One authorized gRPC call, unary or streaming. It emits `abort` when it ends: when its status is sent, its deadline passes, or the caller
 * cancels it.
 */
export class GrpcCall extends AdmittedRequest {
  readonly stream: ServerHttp2Stream
  readonly requests = new MessageCounter()
  readonly responses = new MessageCounter()
  /** Whether the caller has sent its last message. */
  isEnded = false
  aborted = false
  /** The caller's headers as they arrived, with alternating names and values. */
  readonly #rawHeaders: readonly string[]
  readonly #deadlineMs: number
  readonly #timer: NodeJS.Timeout | undefined
  readonly #onAbort = new Set<() => void>()
  /** All request bytes received so far. They are buffered as long as the call can be retried. */
  #retryBuffer: Buffer[] = []
  #retryBufferBytesMax = 0
  #smallRequest: readonly Buffer[] = []
  #sink: RequestSink | undefined

  constructor(init: AdmittedRequestInit, stream: ServerHttp2Stream, rawHeaders: readonly string[]) {
    super(init)
    this.#rawHeaders = rawHeaders
    this.stream = stream
    const timeoutMs = parseGrpcTimeout(init.head.headers['grpc-timeout']?.toString())
    this.#deadlineMs = performance.now() + timeoutMs
    if (timeoutMs < timerMsMax) this.#timer = setTimeout(() => this.#expire(), timeoutMs)
    stream.pause().on('data', (chunk: Buffer) => this.#onRequestChunk(chunk))
    stream.on('end', () => {
      // Node also emits `end` for a stream that the caller has cancelled. Do not forward that, or the program would treat a partial upload
      // as complete.
      if (stream.closed || stream.destroyed) return
      this.isEnded = true
      this.#sink?.end()
    })
    stream.on('close', () => this.#abort())
  }

  addEventListener(_type: 'abort', listener: () => void): void {
    this.#onAbort.add(listener)
  }

  removeEventListener(_type: 'abort', listener: () => void): void {
    this.#onAbort.delete(listener)
  }

  /** Returns the time until the caller's deadline. Infinity if it has none. */
  remainingMs(): number {
    return this.#deadlineMs - performance.now()
  }

  /** Returns the request headers to send upstream. `grpc-timeout` is reduced by the time that the call has already waited. */
  buildUpstreamHeaders(): OutgoingHttpHeaders {
    const { path, headers } = this.head
    const list = this.buildForwardedHeaders(droppedRequestHeaders)
    const onward: Record<string, string> = {
      ':method': 'POST',
      ':path': path,
      ':authority': headers.host ?? 'localhost'
    }
    for (let at = 0; at < list.length; at += 2) onward[list[at] as string] = list[at + 1] as string
    if (this.#deadlineMs < Infinity) onward['grpc-timeout'] = toGrpcTimeout(this.remainingMs())
    return splitRepeatedHeaders({ ...onward, te: 'trailers' }, this.#rawHeaders)
  }

  /**
   * Sends the request to `sink`, starting from its first byte. The request is also buffered for a retry. Once it exceeds
   * `retryBufferBytesMax`, the call can no longer be retried.
   */
  forward(sink: RequestSink, retryBufferBytesMax: number): void {
    this.#sink = sink
    this.#retryBufferBytesMax = retryBufferBytesMax
    this.stream.resume()
    for (const chunk of this.#retryBuffer) sink.write(chunk)
    if (this.isEnded) sink.end()
  }

  /** Stops what {@link forward} has started, and pauses the stream. Backpressure then holds further bytes at the caller. */
  stopForwarding(): void {
    this.#sink = undefined
    if (!this.aborted) this.stream.pause()
  }

  /** Returns the whole request. @throws HttpRejection TooLarge, CallError Busy, DeadlineExceeded */
  async readAll(bytesMax: number): Promise<Buffer> {
    await new Promise<void>(end => {
      this.addEventListener('abort', end)
      const write = (): void => {
        if (!this.canRepeat) end()
      }
      this.forward({ write, end }, bytesMax)
    })
    this.stopForwarding()
    if (this.aborted) throw new CallError('DeadlineExceeded', { message: 'The caller has disconnected.' })
    if (this.canRepeat) return Buffer.concat(this.#retryBuffer)
    throw (
      this.memoryQuotaError() ??
      new HttpRejection('TooLarge', `A translated request can have at most ${bytesMax} bytes.`)
    )
  }

  /** Returns the request message if the request was a single small message. Call it only after the response has begun. */
  smallRequestMessage(): Buffer | undefined {
    const message = readGrpcMessage(Buffer.concat(this.#smallRequest), this.head.headers['grpc-encoding']?.toString())
    return message !== undefined && message.byteLength <= smallMessageBytesMax ? message : undefined
  }

  /** Sends the response headers. From then on, the call cannot be retried. */
  respond(headers: OutgoingHttpHeaders): void {
    if (this.heldBytes <= smallMessageBytesMax) this.#smallRequest = this.#retryBuffer
    this.#dropRetryBuffer()
    if (this.#isOpen()) this.stream.respond(toResponseHeaders(headers), { waitForTrailers: true, ...withoutDate })
  }

  /** Sends a chunk of the response. Returns false to signal backpressure from the caller. */
  write(chunk: Buffer): boolean {
    this.responses.add(chunk)
    return !this.#isOpen() || this.stream.write(chunk)
  }

  /** Ends the call with the status in these trailers. Does nothing if the call is over. */
  finish(trailers: OutgoingHttpHeaders): void {
    const { stream } = this
    if (!this.#isOpen()) return
    if (!stream.headersSent) respondTrailersOnly(stream, trailers)
    // The response has stopped in the middle of a message. A client would report trailers at this point as an internal error, so reset the
    // stream with REFUSED_STREAM instead. The client reports that as UNAVAILABLE. It does not retry the call, because the response has
    // already begun.
    else if (!this.responses.isAtMessageBoundary) stream.close(loadHttp2Module().constants.NGHTTP2_REFUSED_STREAM)
    else stream.once('wantTrailers', () => sendTrailers(stream, trailers)).end()
    this.#abort()
    stream.resume()
  }

  #isOpen(): boolean {
    return !this.aborted && !this.stream.closed && !this.stream.destroyed
  }

  #onRequestChunk(chunk: Buffer): void {
    this.requests.add(chunk)
    if (this.canRepeat) {
      // Join the chunks if there are many tiny ones, because each buffer has a memory overhead.
      if (this.#retryBuffer.push(chunk) > 1024) this.#retryBuffer = [Buffer.concat(this.#retryBuffer)]
      this.chargeMemory(chunk.byteLength)
      if (this.heldBytes > this.#retryBufferBytesMax || this.memoryQuotaError() !== undefined) this.#dropRetryBuffer()
    }
    this.#sink?.write(chunk)
  }

  #dropRetryBuffer(): void {
    this.canRepeat = false
    this.#retryBuffer = []
    this.releaseMemory()
  }

  #expire(): void {
    const message = 'The deadline of the call has passed.'
    this.finish(toErrorTrailers(new CallError('DeadlineExceeded', { message, executed: 'unknown' })))
  }

  #abort(): void {
    if (this.aborted) return
    this.aborted = true
    clearTimeout(this.#timer)
    this.#dropRetryBuffer()
    for (const listener of this.#onAbort) listener()
  }
}

/** Sends a gRPC "Trailers-Only" response, which has a status and no message. */
export function respondTrailersOnly(stream: ServerHttp2Stream, trailers: OutgoingHttpHeaders): void {
  if (!stream.closed && !stream.destroyed)
    stream.respond(toResponseHeaders(trailers), { endStream: true, ...withoutDate })
}

function toResponseHeaders(headers: OutgoingHttpHeaders): OutgoingHttpHeaders {
  return { ':status': 200, 'content-type': 'application/grpc', ...headers }
}

function sendTrailers(stream: ServerHttp2Stream, trailers: OutgoingHttpHeaders): void {
  try {
    stream.sendTrailers(trailers)
  } catch (thrown) {
    // Either the caller has just disconnected, or Node has rejected one of the program's trailers as invalid.
    stream.destroy(thrown as Error)
  }
}

/** Counts the length-prefixed messages in one direction of a gRPC call, without decoding them. */
class MessageCounter {
  /** The number of complete messages. */
  count = 0
  /** How many bytes of the current message's prefix have arrived. */
  #prefixBytes = 0
  #missingBytes = 0

  /** Whether the bytes so far end at a message boundary, so that no message is incomplete. */
  get isAtMessageBoundary(): boolean {
    return this.#prefixBytes === 0
  }

  add(chunk: Buffer): void {
    for (let at = 0; at < chunk.byteLength;) {
      if (this.#prefixBytes === grpcFrameHeaderBytes) {
        const bytes = Math.min(this.#missingBytes, chunk.byteLength - at)
        this.#missingBytes -= bytes
        at += bytes
      } else {
        const byte = chunk[at++] as number
        if (this.#prefixBytes++ > 0) this.#missingBytes = this.#missingBytes * 256 + byte
      }
      if (this.#prefixBytes < grpcFrameHeaderBytes || this.#missingBytes > 0) continue
      this.#prefixBytes = 0
      this.count++
    }
  }
}
