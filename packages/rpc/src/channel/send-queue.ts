import { frameHeadBytes, writeFrameHead, type FrameKind } from '../frame/frame.js'
import type { FrameTransport } from '../transport/frame-transport.js'

export interface OutgoingFrame {
  head: Uint8Array
  body: Uint8Array | undefined
  /** `queued` means that no byte of the frame has been sent yet. Such a frame can still be dropped. */
  state: 'queued' | 'sent' | 'dropped'
}

export interface SendQueueInit {
  readonly transport: FrameTransport
  readonly sendBytes: number
  readonly now: () => number
  /** Whether more frames are likely in this tick of the event loop. If so, the queue sends at the end of the tick. */
  readonly isBusy: () => boolean
  readonly onFlushed: () => void
}

/**
 * The queue of outgoing frames. Each write has a fixed overhead, so the frames of one event-loop tick are batched into writes of at most
 * `sendBytes`. A frame that is longer than this is split, so that it does not block the connection's other streams.
 */
export class SendQueue {
  bytes = 0
  /** The time at which the transport became full. Undefined while the transport accepts bytes. */
  fullSince: number | undefined
  sends = 0
  frames = 0
  bytesSent = 0
  readonly #init: SendQueueInit
  #queue: OutgoingFrame[] = []
  #first = 0
  /** How many bytes of the first queued frame have already been sent. */
  #offset = 0
  #scheduled = false
  readonly #waiting: Array<() => void> = []

  constructor(init: SendQueueInit) {
    this.#init = init
  }

  /** Queues a frame. All frames of one tick of the event loop are sent together. Do not change `body` afterwards. */
  push(head: Uint8Array, body?: Uint8Array): OutgoingFrame {
    const frame: OutgoingFrame = { head, body, state: 'queued' }
    this.#queue.push(frame)
    this.bytes += head.byteLength + (body?.byteLength ?? 0)
    this.#schedule()
    return frame
  }

  /** Like `push`, but builds the frame's head (length, kind and id) itself. */
  pushFrame(kind: FrameKind, id: number, payload?: Uint8Array): void {
    const head = new Uint8Array(frameHeadBytes)
    writeFrameHead(head, 0, kind, id, payload?.byteLength ?? 0)
    this.push(head, payload)
  }

  /** Removes a frame from the queue. Returns false if a part of it has been sent already. */
  drop(frame: OutgoingFrame): boolean {
    if (frame.state !== 'queued') return false
    this.bytes -= frame.head.byteLength + (frame.body?.byteLength ?? 0)
    frame.state = 'dropped'
    frame.head = emptyBytes
    frame.body = undefined
    return true
  }

  /** Call this when the transport accepts bytes again. */
  drained(): void {
    if (this.fullSince === undefined) return
    this.fullSince = undefined
    this.#flush()
  }

  /** Resolves when everything queued has been handed to the transport, or the queue was cleared. */
  idle(): Promise<void> {
    return this.bytes === 0 ? Promise.resolve() : new Promise(resolve => this.#waiting.push(resolve))
  }

  clear(): void {
    for (let i = this.#first; i < this.#queue.length; i++) {
      const frame = this.#queue[i] as OutgoingFrame
      if (frame.state === 'queued') frame.state = 'dropped'
    }
    this.#queue = []
    this.#first = 0
    this.#offset = 0
    this.bytes = 0
    this.#flush()
  }

  #schedule(): void {
    if (this.#scheduled || this.fullSince !== undefined) return
    this.#scheduled = true
    // If many calls are running, batch the frames of this event-loop tick. Otherwise send immediately.
    if (this.#init.isBusy()) setImmediate(this.#flush)
    else queueMicrotask(this.#flush)
  }

  // An arrow function, so that scheduling a flush allocates nothing.
  readonly #flush = (): void => {
    const { sendBytes, transport, now } = this.#init
    this.#scheduled = false
    while (this.bytes > 0 && this.fullSince === undefined) {
      const total = Math.min(this.bytes, sendBytes)
      const batch = this.#takeBatch(total)
      this.sends++
      this.bytesSent += total
      if (!transport.send(batch)) this.fullSince = now()
    }
    if (this.bytes === 0 && this.#waiting.length > 0) for (const resolve of this.#waiting.splice(0)) resolve()
    this.#init.onFlushed()
  }

  #takeBatch(total: number): readonly Uint8Array[] {
    const batch = new Batch()
    let taken = 0
    while (taken < total) {
      const frame = this.#queue[this.#first] as OutgoingFrame
      if (frame.state === 'queued') {
        frame.state = 'sent'
        this.frames++
      }
      const { head, body } = frame
      const length = head.byteLength + (body?.byteLength ?? 0)
      const end = Math.min(length, this.#offset + total - taken)
      if (this.#offset < head.byteLength) batch.add(head, this.#offset, Math.min(end, head.byteLength))
      if (body !== undefined && end > head.byteLength) {
        batch.add(body, Math.max(0, this.#offset - head.byteLength), end - head.byteLength)
      }
      taken += end - this.#offset
      this.#offset = end
      if (this.#offset === length) {
        this.#first++
        this.#offset = 0
      }
    }
    this.bytes -= total
    this.#removeSentFrames()
    return batch.toChunks()
  }

  #removeSentFrames(): void {
    if (this.#first === this.#queue.length) {
      this.#queue = []
      this.#first = 0
    } else if (this.#first > 1024) {
      this.#queue = this.#queue.slice(this.#first)
      this.#first = 0
    }
  }
}

/** Joins small chunks into one buffer. Large chunks stay separate, because copying them would cost more than an additional write. */
class Batch {
  readonly #chunks: Uint8Array[] = []
  #small: Uint8Array[] = []

  add(source: Uint8Array, from: number, to: number): void {
    const chunk = from === 0 && to === source.byteLength ? source : source.subarray(from, to)
    if (chunk.byteLength < zeroCopyBytesMin) {
      this.#small.push(chunk)
      return
    }
    this.#joinSmall()
    this.#chunks.push(chunk)
  }

  toChunks(): readonly Uint8Array[] {
    this.#joinSmall()
    return this.#chunks
  }

  #joinSmall(): void {
    const [only] = this.#small
    if (only === undefined) return
    this.#chunks.push(this.#small.length === 1 ? only : Buffer.concat(this.#small))
    this.#small = []
  }
}

const zeroCopyBytesMin = 16 * 1024

const emptyBytes = new Uint8Array(0)
