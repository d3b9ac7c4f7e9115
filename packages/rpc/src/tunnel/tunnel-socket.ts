import { Duplex } from 'node:stream'
import type { CallErrorCode } from '@instar/formats'

/** The kinds of frame in a tunnel. A frame's `id` identifies the tunnelled connection. */
export const tunnelFrameKind = {
  /** Requests a new connection. The payload is the connection's label, a header that names the target. */
  open: 1,
  accept: 2,
  data: 3,
  /**
   * Closes a connection in both directions. Without an earlier `end`, it is a reset. If it is sent instead of `accept`, its payload is the
   * error that rejects the connection.
   */
  close: 4,
  /** The sender has no more data. */
  end: 5,
  /** Keeps an idle stream open. */
  ping: 6,
  /** Grants flow-control credit: the payload is the number of further bytes that the other end may send. */
  credit: 7,
  /** Reports the outcome of a call on the connection. The payload is `ok` or an error code, then a space and the method's name. */
  outcome: 8
} as const

/** One of {@link tunnelFrameKind}. */
export type TunnelFrameKind = (typeof tunnelFrameKind)[keyof typeof tunnelFrameKind]

/** The outcome of a call: `ok` or an error code. It counts towards the caller's error rate. */
export type CallOutcome = 'ok' | CallErrorCode

/** The tunnel's operations that one {@link TunnelSocket} uses. */
export interface TunnelOperations {
  send(kind: TunnelFrameKind, payload?: Uint8Array): void
  /** Whether the tunnel accepts more data now. If not, the tunnel calls this socket's `flush` once it does. */
  canSend(): boolean
  unregister(): void
}

/** The flow-control window of one connection: the most bytes that can be in flight or unread at the receiver. */
const windowBytes = 256 * 1024
/** The largest payload of a frame. */
export const tunnelPayloadBytesMax = 64 * 1024
/** Each frame costs this much flow-control credit on top of its payload, so that tiny frames cannot fill the receiver's memory. */
const frameCostBytes = 256

/** One connection in a tunnel. It behaves like a TCP socket with `allowHalfOpen`, so Node's servers accept it. */
export class TunnelSocket extends Duplex {
  /** To the program, a connection from another member appears to come from localhost. */
  readonly remoteAddress = '127.0.0.1'
  bytesRead = 0
  bytesWritten = 0
  /**
   * Whether the other end has reset the connection, that is, closed it without first ending its data. The socket still delivers the
   * received bytes, and then emits `end`.
   */
  isReset = false
  /** Receives what the other end passes to {@link reportOutcome}. */
  onOutcome: ((outcome: CallOutcome, method: string) => void) | undefined
  readonly #link: TunnelOperations
  #credit = windowBytes
  /** The flow-control credit for received bytes that this end has not yet returned to the sender. */
  #unreturnedCredit = 0
  #unsent: { bytes: Buffer; readonly done: (error?: Error) => void } | undefined
  readonly #outcomes: string[] = []
  #hasReceivedEnd = false
  #isClosed = false
  #timeoutMs = 0
  #activeAtMs = performance.now()

  constructor(link: TunnelOperations) {
    super({ allowHalfOpen: true })
    this.#link = link
    // Ignore the event `error`, because users of the socket detect a failure through the event `close`.
    this.on('error', () => undefined)
  }

  /** Reports the outcome of a call to the caller's peer. The report is sent together with the next data. */
  reportOutcome(outcome: CallOutcome, method: string): void {
    this.#outcomes.push(`${outcome} ${method.slice(0, 200)}`)
  }

  /** Sets the idle timeout, as for a TCP socket. The timeout is checked only when {@link tick} runs. */
  setTimeout(ms: number, onTimeout?: () => void): this {
    this.#timeoutMs = ms
    this.#activeAtMs = performance.now()
    return onTimeout === undefined ? this : this.once('timeout', onTimeout)
  }

  /** Has no effect, because the peers already monitor the libp2p connection that carries the tunnel. */
  setKeepAlive(): this {
    return this
  }

  /** Sends the remaining bytes, and then closes. */
  destroySoon(): void {
    if (this.writableFinished) this.destroy()
    else this.end().once('finish', () => this.destroy())
  }

  /** Handles a received frame of this connection. Returns false if the frame breaks the protocol. */
  receive(kind: TunnelFrameKind, payload: Uint8Array): boolean {
    if (kind === tunnelFrameKind.data) return this.#receiveData(payload)
    if (kind === tunnelFrameKind.credit) {
      if (payload.byteLength !== 4) return false
      this.#credit += Buffer.from(payload).readUInt32BE()
      this.flush()
      return this.#credit <= windowBytes
    }
    if (kind !== tunnelFrameKind.end && kind !== tunnelFrameKind.close) return false
    if (!this.#hasReceivedEnd) {
      this.isReset = kind === tunnelFrameKind.close
      this.push(null)
    }
    this.#hasReceivedEnd = true
    if (kind === tunnelFrameKind.end) return true
    // The other end has closed the connection. As with TCP, the bytes that were already received can still be read, but any write fails.
    this.#isClosed = true
    if (this.readableEnded) this.destroy()
    else this.once('end', () => this.destroy())
    this.flush()
    return true
  }

  /** Sends as much of the current write as the flow-control credit and the tunnel's send queue allow. */
  flush(): void {
    const unsent = this.#unsent
    if (unsent === undefined) return
    while (unsent.bytes.byteLength > 0 && !this.#isClosed) {
      if (this.#credit <= 0 || !this.#link.canSend()) return
      const part = unsent.bytes.subarray(0, tunnelPayloadBytesMax)
      unsent.bytes = unsent.bytes.subarray(tunnelPayloadBytesMax)
      this.#credit -= part.byteLength + frameCostBytes
      this.bytesWritten += part.byteLength
      this.#activeAtMs = performance.now()
      this.#link.send(tunnelFrameKind.data, part)
    }
    this.#unsent = undefined
    unsent.done(this.#isClosed ? new Error('the other end has closed the connection') : undefined)
  }

  /** Sends pending call outcomes and checks the idle timeout. Call it every few seconds. */
  tick(nowMs: number): void {
    this.#sendOutcomes()
    if (this.#timeoutMs === 0 || nowMs - this.#activeAtMs < this.#timeoutMs) return
    this.#activeAtMs = nowMs
    this.emit('timeout')
  }

  override _read(): void {
    if (this.#unreturnedCredit < windowBytes / 4 || this.#isClosed) return
    const payload = Buffer.allocUnsafe(4)
    payload.writeUInt32BE(this.#unreturnedCredit)
    this.#unreturnedCredit = 0
    this.#link.send(tunnelFrameKind.credit, payload)
  }

  override _writev(chunks: Array<{ chunk: Buffer }>, done: (error?: Error) => void): void {
    this.#sendOutcomes()
    // `Buffer.concat` copies the bytes. The copy is needed because a writer may reuse its buffer before the tunnel has sent the bytes.
    this.#unsent = { bytes: Buffer.concat(chunks.map(each => each.chunk)), done }
    this.flush()
  }

  override _final(done: () => void): void {
    if (!this.#isClosed) this.#link.send(tunnelFrameKind.end)
    done()
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#sendOutcomes()
    if (!this.#isClosed) this.#link.send(tunnelFrameKind.close)
    this.#isClosed = true
    this.#link.unregister()
    this.flush()
    done(error)
  }

  #receiveData(payload: Uint8Array): boolean {
    if (this.#hasReceivedEnd || this.#unreturnedCredit >= windowBytes || payload.byteLength === 0) return false
    this.#unreturnedCredit += payload.byteLength + frameCostBytes
    this.bytesRead += payload.byteLength
    this.#activeAtMs = performance.now()
    // Copy the payload, because a view would keep the whole received packet in memory.
    this.push(Buffer.from(payload))
    return true
  }

  #sendOutcomes(): void {
    if (this.#outcomes.length === 0) return
    for (const each of this.#outcomes.splice(0))
      if (!this.#isClosed) this.#link.send(tunnelFrameKind.outcome, Buffer.from(each))
  }
}
