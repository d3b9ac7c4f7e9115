import type { IncomingMessage, ServerResponse } from 'node:http'
import { CallError } from '@instar/formats'
import { AdmittedRequest, type AdmittedRequestInit } from './admitted-request.js'
import { HttpRejection, type BufferedResponse } from './problem.js'
import { sendResponse, setResponseHeaders, writeResponseHead } from './reply.js'

const noBytes = Buffer.alloc(0)

/** One authorized HTTP request and its response. It aborts when the caller disconnects. */
export class AdmittedHttpExchange extends AdmittedRequest {
  readonly request: IncomingMessage
  readonly response: ServerResponse
  /** The whole body, once it is in memory. */
  body: Buffer | undefined
  #chunks: Buffer[] = []

  constructor(init: AdmittedRequestInit, response: ServerResponse, isWebSocket: boolean) {
    super(init, isWebSocket)
    this.response = response
    this.request = response.req
    if (this.contentLength === 0 || this.isWebSocket) this.body = noBytes
  }

  /** The size of the body according to the headers. Undefined if the body is chunked. */
  get contentLength(): number | undefined {
    const { headers } = this.head
    return headers['transfer-encoding'] === undefined ? Number(headers['content-length'] ?? 0) : undefined
  }

  /** The beginning of a body that was too large to read completely. */
  get bufferedChunks(): readonly Buffer[] {
    return this.#chunks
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
    if (this.body !== undefined || (this.contentLength ?? this.heldBytes) > bytesMax) return
    const { request } = this
    if (request.readable)
      await new Promise<void>((resolve, reject) => {
        const stop = (rejection?: CallError): void => {
          request.pause().off('data', onData).off('end', stop).off('close', stop)
          if (rejection === undefined) resolve()
          else reject(rejection)
        }
        const onData = (chunk: Buffer): void => {
          // Join the chunks if there are many tiny ones, because each buffer has a memory overhead.
          if (this.#chunks.push(chunk) > 1024) this.#chunks = [Buffer.concat(this.#chunks)]
          this.chargeMemory(chunk.byteLength)
          const rejection = this.memoryQuotaError()
          if (rejection !== undefined || this.heldBytes > bytesMax) stop(rejection)
        }
        request.on('data', onData).on('end', stop).on('close', stop).resume()
      })
    if (this.heldBytes > bytesMax) return
    if (!request.readableEnded) throw new CallError('InvalidInput', { message: 'The body is incomplete.' })
    this.body = Buffer.concat(this.#chunks.splice(0))
  }

  /** Returns the whole body. @throws HttpRejection TooLarge, and the errors of {@link read} */
  async readAll(bytesMax: number): Promise<Buffer> {
    await this.read(bytesMax)
    if (this.body !== undefined) return this.body
    throw new HttpRejection('TooLarge', `The body of this request can have at most ${bytesMax} bytes.`)
  }

  writeHead(status: number, headers: readonly string[]): void {
    this.canRepeat = false
    writeResponseHead(this.response, this.init.settings, status, headers)
  }

  /** Sets only the response headers, for a response whose status and body are written by a library. */
  setHeaders(headers: readonly string[], isRevalidated: boolean): void {
    this.canRepeat = false
    setResponseHeaders(this.response, this.init.settings, headers, isRevalidated)
  }

  reply(answer: BufferedResponse): void {
    this.chargeMemory(answer.body.byteLength)
    sendResponse(this.response, this.init.settings, answer, this.contentLength !== 0 && !this.request.complete)
  }
}
