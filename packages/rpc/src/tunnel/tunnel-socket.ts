import { Duplex } from 'node:stream'
import type { CallErrorCode } from '@instar/core'

/** The frames of a tunnel. Their `id` is the number of a connection. */
export const tunnelFrame = {
  /** Asks for a connection. The payload is its label. */
  open: 1,
  accept: 2,
  data: 3,
  /** Ends a connection in both directions. Without an `end` before it, it is a reset. In place of `accept`, its payload is the refusal. */
  close: 4,
  /** The sender has no more data. */
  end: 5,
  /** Keeps an idle stream open. */
  ping: 6,
  /** Lets the other end send this many more bytes. */
  credit: 7,
  /** Says how a call on the connection has ended: `ok` or an error code, a space, and the method. */
  outcome: 8
} as const

/** One of {@link tunnelFrame}. */
export type TunnelFrame = (typeof tunnelFrame)[keyof typeof tunnelFrame]

/** How a call has ended, for the error rate of its caller. */
export type CallOutcome = 'ok' | CallErrorCode

/** What a connection needs of its tunnel. */
export interface SocketLink {
  send(kind: TunnelFrame, payload?: Uint8Array): void
  /** Whether the tunnel takes more data now. If not, it calls `flush` of this connection later. */
  hasRoom(): boolean
  forget(): void
}

/** How many bytes of one connection can be on their way, or unread at the receiver. */
const windowBytes = 256 * 1024
/** The largest payload of a frame. */
export const partBytesMax = 64 * 1024
/** Each frame costs this much credit besides its bytes, so that tiny frames cannot fill the receiver's memory. */
const frameCostBytes = 256

/** One connection in a tunnel. It behaves like a TCP socket with `allowHalfOpen`, so Node's servers accept it. */
export class TunnelSocket extends Duplex {
  /** The program sees a member as a caller on this machine. */
  readonly remoteAddress = '127.0.0.1'
  bytesRead = 0
  bytesWritten = 0
  /** Whether the other end has closed the connection without a clean end. The received bytes and the event `end` still follow. */
  isReset = false
  /** Receives what the other end passes to {@link report}. */
  onOutcome: ((outcome: CallOutcome, method: string) => void) | undefined
  readonly #link: SocketLink
  #credit = windowBytes
  /** The credit that this end has not given back yet. */
  #owed = 0
  #unsent: { bytes: Buffer; readonly done: (error?: Error) => void } | undefined
  readonly #outcomes: string[] = []
  #hasEnd = false
  #isGone = false
  #timeoutMs = 0
  #activeAtMs = performance.now()

  constructor(link: SocketLink) {
    super({ allowHalfOpen: true })
    this.#link = link
    // The users of a connection learn of its failure from the event `close`.
    this.on('error', () => undefined)
  }

  /** Lets the caller's peer know how a call has ended. The report travels with the next bytes. */
  report(outcome: CallOutcome, method: string): void {
    this.#outcomes.push(`${outcome} ${method.slice(0, 200)}`)
  }

  /** As for a TCP socket, but only as exact as the calls of {@link tick}. */
  setTimeout(ms: number, onTimeout?: () => void): this {
    this.#timeoutMs = ms
    this.#activeAtMs = performance.now()
    return onTimeout === undefined ? this : this.once('timeout', onTimeout)
  }

  /** Has no effect, because the peers watch their own connection. */
  setKeepAlive(): this {
    return this
  }

  /** Sends the remaining bytes, and then closes. */
  destroySoon(): void {
    if (this.writableFinished) this.destroy()
    else this.end().once('finish', () => this.destroy())
  }

  /** Takes a frame of this connection. Returns false if the frame breaks the protocol. */
  receive(kind: TunnelFrame, payload: Uint8Array): boolean {
    if (kind === tunnelFrame.data) return this.#takeData(payload)
    if (kind === tunnelFrame.credit) {
      if (payload.byteLength !== 4) return false
      this.#credit += Buffer.from(payload).readUInt32BE()
      this.flush()
      return this.#credit <= windowBytes
    }
    if (kind !== tunnelFrame.end && kind !== tunnelFrame.close) return false
    if (!this.#hasEnd) {
      this.isReset = kind === tunnelFrame.close
      this.push(null)
    }
    this.#hasEnd = true
    if (kind === tunnelFrame.end) return true
    // As with TCP, the received bytes can still be read, and a write fails.
    this.#isGone = true
    if (this.readableEnded) this.destroy()
    else this.once('end', () => this.destroy())
    this.flush()
    return true
  }

  /** Sends as much of the current write as the credit and the tunnel allow. */
  flush(): void {
    const unsent = this.#unsent
    if (unsent === undefined) return
    while (unsent.bytes.byteLength > 0 && !this.#isGone) {
      if (this.#credit <= 0 || !this.#link.hasRoom()) return
      const part = unsent.bytes.subarray(0, partBytesMax)
      unsent.bytes = unsent.bytes.subarray(partBytesMax)
      this.#credit -= part.byteLength + frameCostBytes
      this.bytesWritten += part.byteLength
      this.#activeAtMs = performance.now()
      this.#link.send(tunnelFrame.data, part)
    }
    this.#unsent = undefined
    unsent.done(this.#isGone ? new Error('the other end has closed the connection') : undefined)
  }

  /** Call it every few seconds. */
  tick(nowMs: number): void {
    this.#sendOutcomes()
    if (this.#timeoutMs === 0 || nowMs - this.#activeAtMs < this.#timeoutMs) return
    this.#activeAtMs = nowMs
    this.emit('timeout')
  }

  override _read(): void {
    if (this.#owed < windowBytes / 4 || this.#isGone) return
    const payload = Buffer.allocUnsafe(4)
    payload.writeUInt32BE(this.#owed)
    this.#owed = 0
    this.#link.send(tunnelFrame.credit, payload)
  }

  override _writev(chunks: Array<{ chunk: Buffer }>, done: (error?: Error) => void): void {
    this.#sendOutcomes()
    // This makes a copy, because a writer may reuse its buffer before the tunnel has sent it.
    this.#unsent = { bytes: Buffer.concat(chunks.map(each => each.chunk)), done }
    this.flush()
  }

  override _final(done: () => void): void {
    if (!this.#isGone) this.#link.send(tunnelFrame.end)
    done()
  }

  override _destroy(error: Error | null, done: (error: Error | null) => void): void {
    this.#sendOutcomes()
    if (!this.#isGone) this.#link.send(tunnelFrame.close)
    this.#isGone = true
    this.#link.forget()
    this.flush()
    done(error)
  }

  #takeData(payload: Uint8Array): boolean {
    if (this.#hasEnd || this.#owed >= windowBytes || payload.byteLength === 0) return false
    this.#owed += payload.byteLength + frameCostBytes
    this.bytesRead += payload.byteLength
    this.#activeAtMs = performance.now()
    // A view would keep the whole received packet in memory.
    this.push(Buffer.from(payload))
    return true
  }

  #sendOutcomes(): void {
    if (this.#outcomes.length === 0) return
    for (const each of this.#outcomes.splice(0))
      if (!this.#isGone) this.#link.send(tunnelFrame.outcome, Buffer.from(each))
  }
}
