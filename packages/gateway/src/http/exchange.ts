import type { IncomingMessage, ServerResponse } from 'node:http'
import { CallError } from '@instar/core'
import { AdmittedRequest, type AdmittedInit } from './admitted-request.js'
import { Refusal, type Answer } from './problem.js'
import { reply, setHeaders, writeHead } from './reply.js'

const noBytes = Buffer.alloc(0)

/** One authorized HTTP request and its response. It aborts when the caller disconnects. */
export class Exchange extends AdmittedRequest {
  readonly request: IncomingMessage
  readonly response: ServerResponse
  /** The whole body, once it is in memory. */
  body: Buffer | undefined
  #parts: Buffer[] = []

  constructor(init: AdmittedInit, response: ServerResponse, isWebSocket: boolean) {
    super(init, isWebSocket)
    this.response = response
    this.request = response.req
    if (this.announcedBytes === 0 || this.isWebSocket) this.body = noBytes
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
    if (this.body !== undefined || (this.announcedBytes ?? this.heldBytes) > bytesMax) return
    const { request } = this
    if (request.readable)
      await new Promise<void>((resolve, reject) => {
        const stop = (refusal?: CallError): void => {
          request.pause().off('data', onData).off('end', stop).off('close', stop)
          if (refusal === undefined) resolve()
          else reject(refusal)
        }
        const onData = (part: Buffer): void => {
          // Join the chunks if there are many tiny ones, because each buffer has a memory overhead.
          if (this.#parts.push(part) > 1024) this.#parts = [Buffer.concat(this.#parts)]
          this.hold(part.byteLength)
          const refusal = this.memoryRefusal()
          if (refusal !== undefined || this.heldBytes > bytesMax) stop(refusal)
        }
        request.on('data', onData).on('end', stop).on('close', stop).resume()
      })
    if (this.heldBytes > bytesMax) return
    if (!request.readableEnded) throw new CallError('InvalidInput', { message: 'The body is incomplete.' })
    this.body = Buffer.concat(this.#parts.splice(0))
  }

  /** Returns the whole body. @throws Refusal TooLarge, and the errors of {@link read} */
  async readAll(bytesMax: number): Promise<Buffer> {
    await this.read(bytesMax)
    if (this.body !== undefined) return this.body
    throw new Refusal('TooLarge', `The body of this request can have at most ${bytesMax} bytes.`)
  }

  writeHead(status: number, headers: readonly string[]): void {
    this.canRepeat = false
    writeHead(this.response, this.init.settings, status, headers)
  }

  /** Sets only the response headers, for a response whose status and body are written by a library. */
  setHeaders(headers: readonly string[]): void {
    this.canRepeat = false
    setHeaders(this.response, this.init.settings, headers)
  }

  reply(answer: Answer): void {
    this.hold(answer.body.byteLength)
    reply(this.response, this.init.settings, answer, this.announcedBytes !== 0 && !this.request.complete)
  }
}
