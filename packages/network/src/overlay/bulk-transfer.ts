// Keeps large transfers from delaying calls on a slow link. All streams of a connection share one queue, in the kernel and in routers. A
// megabyte in that queue delays every call by 30 s at 256 kbit/s. So a sender of bulk data sends one portion, and then pings over the same
// connection. The response proves that the portion has arrived. The size of the portions adapts, so that each takes one or two seconds.

import { Libp2pTransport, pingAndAwaitResponse, type TransportEvents } from '@instar/rpc'
import type { Connection, Stream, StreamMessageEvent } from '@libp2p/interface'

const portionMs = 1000
const portionBytes = { min: 4 * 1024, first: 32 * 1024, max: 16 * 1024 * 1024 }
const roundTripMsMax = 60_000

/** Enforces an operator's bandwidth limit, which several transfers share. */
export class BandwidthLimiter {
  readonly bytesPerMs: number
  #freeAtMs = 0

  constructor(mbits: number) {
    this.bytesPerMs = mbits * 125
  }

  /**
   * Reserves bandwidth for these bytes, and returns how many milliseconds they must wait for earlier reservations. A negative `bytes`
   * refunds part of an earlier reservation.
   */
  reserve(bytes: number): number {
    const nowMs = performance.now()
    const waitMs = Math.max(0, this.#freeAtMs - nowMs)
    this.#freeAtMs = nowMs + waitMs + bytes / this.bytesPerMs
    return waitMs
  }
}

/** Under a bandwidth limit, each stream gets its bandwidth in time slices of this length, in round-robin order. */
const timeSliceMs = 50

/** A transport that paces large transfers, so that they do not starve the other streams of its connection. The receiver needs no special support. */
export class BulkTransport extends Libp2pTransport {
  readonly #connection: Connection
  readonly #queue: Uint8Array[] = []
  #events: TransportEvents | undefined
  #portion = portionBytes.first
  /** The bytes of the current portion that are not sent yet. */
  #left = portionBytes.first
  #isStreamFull = false
  readonly #rate: BandwidthLimiter | undefined
  /** The bytes that the rate limit has granted, and that are not sent yet. */
  #granted = 0
  #grantTimer: NodeJS.Timeout | undefined
  /** The shortest round-trip time so far, which estimates the link's base latency. Sending smaller portions of data would not reduce this latency. */
  #delayMs = portionMs

  constructor(stream: Stream, connection: Connection, rate?: BandwidthLimiter) {
    super(stream)
    this.#rate = rate
    this.#connection = connection
  }

  override listen(events: TransportEvents): void {
    this.#events = events
    super.listen({
      data: chunk => events.data(chunk),
      end: error => {
        this.#queue.length = 0
        events.end(error)
      },
      drain: () => {
        this.#isStreamFull = false
        if (this.#flush()) events.drain()
      }
    })
  }

  override send(pieces: readonly Uint8Array[]): boolean {
    this.#queue.push(...pieces)
    return this.#flush()
  }

  override close(): Promise<void> {
    super.send(this.#queue.splice(0))
    return super.close()
  }

  /** Sends queued bytes up to the end of the current portion. Returns whether the transport accepts more. */
  #flush(): boolean {
    while (this.#left > 0 && !this.#isStreamFull) {
      const [piece] = this.#queue
      if (piece === undefined) return true
      if (this.#granted === 0 && !this.#requestBandwidth(piece.length)) return false
      const part = piece.subarray(0, Math.min(this.#left, this.#granted))
      if (part.length < piece.length) this.#queue[0] = piece.subarray(part.length)
      else this.#queue.shift()
      this.#granted -= part.length
      this.#left -= part.length
      this.#isStreamFull = !super.send([part])
      if (this.#left === 0) void this.#awaitArrival()
    }
    return false
  }

  /** Requests bandwidth from the rate limit, and returns whether bytes may be sent now. If not, sending resumes once the limit grants them. */
  #requestBandwidth(wanted: number): boolean {
    if (this.#rate === undefined) this.#granted = Infinity
    else if (this.#grantTimer === undefined) {
      const bytes = Math.ceil(Math.min(wanted + 1, this.#rate.bytesPerMs * timeSliceMs))
      this.#grantTimer = setTimeout(() => {
        this.#grantTimer = undefined
        this.#granted = bytes
        if (this.#queue.length > 0 && this.#flush()) this.#events?.drain()
      }, this.#rate.reserve(bytes)).unref()
    }
    return this.#granted > 0
  }

  async #awaitArrival(): Promise<void> {
    const sentMs = performance.now()
    await pingAndAwaitResponse(this.#connection, roundTripMsMax)
    const tookMs = performance.now() - sentMs
    this.#delayMs = Math.min(this.#delayMs, tookMs)
    const fitting = Math.round(this.#portion * Math.min(2, (portionMs + this.#delayMs) / tookMs))
    this.#left = this.#portion = Math.min(Math.max(fitting, portionBytes.min), portionBytes.max)
    if (this.#flush()) this.#events?.drain()
  }
}

/** A sender is considered stalled if it delivers fewer than this many bytes in one period. */
const progressBytesMin = 8 * 1024

/**
 * Runs an operation that reads from a stream, and aborts the operation's signal if almost no bytes arrive for one period. A fixed timeout
 * would fail on a slow link. Attach the stream's reader before calling this. This function adds a listener, and buffered bytes go only to
 * the first listener.
 */
export async function withStallTimeout<T>(
  stream: Stream,
  periodMs: number,
  operation: (stalled: AbortSignal) => Promise<T>
): Promise<T> {
  const stalled = new AbortController()
  let bytes = 0
  const count = ({ data }: StreamMessageEvent): void => void (bytes += data.byteLength)
  stream.addEventListener('message', count)
  const timer = setInterval(() => {
    if (bytes < progressBytesMin) stalled.abort()
    bytes = 0
  }, periodMs).unref()
  try {
    return await operation(stalled.signal)
  } finally {
    clearInterval(timer)
    stream.removeEventListener('message', count)
  }
}
