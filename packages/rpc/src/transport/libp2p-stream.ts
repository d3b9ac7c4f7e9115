import type { Stream } from '@libp2p/interface'
import { messageOf } from '@instar/formats'
import { Uint8ArrayList } from 'uint8arraylist'
import { yamuxLimits } from '../connection/limits.js'
import { maybeRunBufferGc, type TransportPriority } from './buffer-gc.js'
import type { FrameTransport, TransportEvents } from './frame-transport.js'

/**
 * Uses a libp2p stream as a transport. For backpressure it calls `pause` and `resume`, which control the muxer's window updates. The
 * alternatives (`for await` and libp2p's byte-stream helpers) either lack backpressure or reset the stream if the reader is slow.
 */
export class Libp2pTransport implements FrameTransport {
  readonly #stream: Stream
  readonly #priority: TransportPriority
  #events: TransportEvents | undefined
  #ended = false

  constructor(stream: Stream, priority: TransportPriority = 'speed') {
    this.#stream = stream
    this.#priority = priority
  }

  listen(listener: TransportEvents): void {
    this.#events = listener
    // Enlarge the read buffer. A paused stream can still receive a full muxer window, and an overflow would reset the stream.
    this.#stream.maxReadBufferLength = Math.max(this.#stream.maxReadBufferLength, windowBytesMax)
    this.#stream.addEventListener('message', ({ data }) => {
      this.#events?.data(data)
      maybeRunBufferGc(data.byteLength, this.#priority)
    })
    this.#stream.addEventListener('drain', () => this.#onDrain())
    // The other end has closed its sending side. End the transport, because a channel needs both directions.
    this.#stream.addEventListener('end', () => this.#end())
    this.#stream.addEventListener('close', event => this.#end(event.error))
    if (this.#stream.status !== 'open' || this.#stream.readableEnded) queueMicrotask(() => this.#end())
  }

  send(pieces: readonly Uint8Array[]): boolean {
    const list = new Uint8ArrayList(...pieces)
    maybeRunBufferGc(list.byteLength, this.#priority)
    try {
      return this.#stream.send(list)
    } catch (thrown) {
      // The stream is already closed. Report the end here, because the close event may have fired before `listen` was called.
      queueMicrotask(() => this.#end(thrown instanceof Error ? thrown : new Error(messageOf(thrown))))
      return false
    }
  }

  pause(): void {
    if (this.#stream.readStatus === 'readable') this.#stream.pause()
  }

  resume(): void {
    if (this.#stream.readStatus === 'paused') this.#stream.resume()
  }

  async close(): Promise<void> {
    if (this.#stream.status !== 'open') return
    const closed = new Promise<void>(resolve => {
      this.#stream.addEventListener('close', () => resolve())
      // Closing needs a timeout, because the other end may stop reading or never close its side.
      setTimeout(() => {
        this.#stream.abort(new Error('the other end did not close the stream'))
      }, closeTimeoutMs).unref()
    })
    await this.#stream.close({ signal: AbortSignal.timeout(closeTimeoutMs) })
    await closed
  }

  abort(error: Error): void {
    this.#stream.abort(error)
    queueMicrotask(() => this.#end(error))
  }

  #end(error?: Error): void {
    if (this.#ended) return
    this.#ended = true
    this.#events?.end(error)
  }

  #onDrain(): void {
    // Defer the drain check. The stream has already queued a microtask that flushes its buffer, which may fill the stream again.
    queueMicrotask(() => {
      if (!this.#ended && !this.#stream.writableNeedsDrain) this.#events?.drain()
    })
  }
}

/** The size of a stream's read buffer: the largest flow-control window, plus room for one more frame. */
const windowBytesMax = yamuxLimits.windowBytesMax + 64 * 1024

const closeTimeoutMs = 2_000
