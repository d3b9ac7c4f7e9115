import { claimBufferOwnership, freeBuffer } from './free-buffers.js'

/**
 * The kinds of RPC frame. A frame is `u32be length of the rest | u8 kind | u32be id | payload`. A response has the `id` of its request.
 * Each end numbers its own requests.
 */
export const frameKind = {
  /**
   * A handshake frame: JSON with the sender's identity and supported wire formats. Peers send it first, and again when its content changes.
   */
  hello: 1,
  /** A call request. The payload is `u16be header length | call header | arguments`. */
  call: 2,
  /** The encoded result of a call. */
  reply: 3,
  /** A call error, see `call/call-error-codec.ts`. */
  failure: 4,
  /** Cancels a call, because the caller has stopped waiting for the response. */
  cancel: 5,
  ping: 6,
  pong: 7,
  /** JSON with the sender's reason for closing the channel. A stream that ends without a goodbye is treated as a failure. */
  goodbye: 8
} as const

export type FrameKind = (typeof frameKind)[keyof typeof frameKind]

export interface RpcFrame {
  readonly kind: FrameKind
  readonly id: number
  /** A view of the received bytes. Copy the payload if you keep it for a long time. */
  readonly payload: Uint8Array
}

/** Describes malformed bytes from the other end. The fault is returned, not thrown, and ends the channel. */
export interface ProtocolFault {
  readonly code: string
  readonly detail: string
}

/** The number of bytes before the payload: the length field, the kind and the id. */
export const frameHeadBytes = 9
/** The size of a frame's kind and id. The length field holds this size plus the payload size. */
const frameRestBytes = 5

export function writeFrameHead(
  target: Uint8Array,
  at: number,
  kind: FrameKind,
  id: number,
  payloadBytes: number
): void {
  writeUint32(target, at, payloadBytes + frameRestBytes)
  target[at + 4] = kind
  writeUint32(target, at + 5, id)
}

export function writeUint32(target: Uint8Array, at: number, value: number): void {
  target[at] = value >>> 24
  target[at + 1] = value >>> 16
  target[at + 2] = value >>> 8
  target[at + 3] = value
}

/** Reads a big-endian number. The caller must check that four bytes are available. */
export function readUint32(source: Uint8Array, at: number): number {
  return (
    (source[at] as number) * 0x1000000 +
    (((source[at + 1] as number) << 16) | ((source[at + 2] as number) << 8) | (source[at + 3] as number))
  )
}

/** Splits a stream of bytes into frames. A frame that arrives within one chunk is passed on as a view, without copying. */
export class FrameDecoder {
  readonly #payloadBytesMax: number
  readonly #onFrame: (frame: RpcFrame) => void
  /**
   * The bytes `held[0 … filled)` are the beginning of an incomplete frame. The buffer doubles when it is full, up to the frame's length, so
   * that many tiny chunks cost only linear time.
   */
  #held: Uint8Array = emptyBuffer
  #filled = 0
  #fault: ProtocolFault | undefined

  constructor(payloadBytesMax: number, onFrame: (frame: RpcFrame) => void) {
    this.#payloadBytesMax = payloadBytesMax
    this.#onFrame = onFrame
  }

  /** Number of buffered bytes of an incomplete frame. */
  get buffered(): number {
    return this.#filled
  }

  /**
   * Takes received bytes and calls `onFrame` for each complete frame. On malformed input, returns a fault and ignores further bytes.
   *
   * A forged length field cannot force a large allocation: the buffer grows to at most 128 KiB or twice the bytes received for the frame,
   * whichever is larger. A buffer that was handed over (`offerBufferOwnership`) may be empty afterwards.
   */
  push(chunk: ReceivedChunk): ProtocolFault | undefined {
    if (this.#fault !== undefined) return this.#fault
    if (chunk instanceof Uint8Array) this.#pushPiece(chunk)
    else for (const piece of chunk) if (!this.#hasFailed()) this.#pushPiece(piece)
    return this.#fault
  }

  /** Total length of the frame that starts at `at`. Undefined if its head is incomplete or malformed. */
  #readFrameLength(source: Uint8Array, at: number, end: number): number | undefined {
    if (end - at < frameHeadBytes) return undefined
    const rest = readUint32(source, at)
    const kind = source[at + 4] as number
    if (rest < frameRestBytes) this.#fail('BadFrame', `a frame says that it has ${rest} bytes`)
    else if (rest - frameRestBytes > this.#payloadBytesMax) {
      this.#fail(
        'FrameTooLarge',
        `a frame of ${rest} bytes, at most ${this.#payloadBytesMax + frameRestBytes} are read`
      )
    } else if (kind < frameKind.hello || kind > frameKind.goodbye)
      this.#fail('BadFrame', `a frame of the unknown kind ${kind}`)
    else return rest + 4
    return undefined
  }

  #fail(code: string, detail: string): void {
    this.#fault = { code, detail }
    this.#held = emptyBuffer
    this.#filled = 0
  }

  /**
   * This check must be a method. With a direct comparison, TypeScript's type narrowing would assume that `fault` has not changed since the
   * last check.
   */
  #hasFailed(): boolean {
    return this.#fault !== undefined
  }

  #emit(source: Uint8Array, at: number, total: number): void {
    this.#onFrame({
      kind: source[at + 4] as RpcFrame['kind'],
      id: readUint32(source, at + 5),
      payload: source.subarray(at + frameHeadBytes, at + total)
    })
  }

  /** Buffers the bytes from `at` to `end`. @param total length of the frame, if it is known */
  #appendToBuffer(source: Uint8Array, at: number, end: number, total = 0): void {
    const needed = this.#filled + end - at
    if (needed > this.#held.byteLength) {
      // Allocate space for the whole frame up front, up to `preallocatedBytesMax`. Fewer allocations mean fewer garbage collections.
      const bytes = Math.max(needed, Math.min(total, Math.max(preallocatedBytesMax, needed * 2)), 512)
      const grown = new Uint8Array(Buffer.allocUnsafeSlow(bytes).buffer)
      grown.set(this.#held.subarray(0, this.#filled))
      this.#held = grown
    }
    this.#held.set(source.subarray(at, end), this.#filled)
    this.#filled = needed
  }

  /** Adds bytes to the buffered frame and emits it when it is complete. Returns the number of bytes consumed from `piece`. */
  #continueFrame(piece: Uint8Array): number {
    let taken = 0
    if (this.#filled < frameHeadBytes) {
      taken = Math.min(frameHeadBytes - this.#filled, piece.byteLength)
      this.#appendToBuffer(piece, 0, taken)
    }
    const total = this.#readFrameLength(this.#held, 0, this.#filled)
    if (total === undefined) return piece.byteLength
    const more = Math.min(total - this.#filled, piece.byteLength - taken)
    this.#appendToBuffer(piece, taken, taken + more, total)
    if (this.#filled === total) {
      const whole = this.#held
      this.#held = emptyBuffer
      this.#filled = 0
      this.#emit(whole, 0, total)
    }
    return taken + more
  }

  #pushPiece(piece: Uint8Array): void {
    let mayFree = claimBufferOwnership(piece)
    let at = this.#filled > 0 ? this.#continueFrame(piece) : 0
    while (!this.#hasFailed() && at < piece.byteLength) {
      const total = this.#readFrameLength(piece, at, piece.byteLength)
      if (total === undefined || at + total > piece.byteLength) {
        if (!this.#hasFailed()) this.#appendToBuffer(piece, at, piece.byteLength, total)
        break
      }
      // The frame's payload is a view into `piece`, so that buffer must not be freed.
      mayFree = false
      this.#emit(piece, at, total)
      at += total
    }
    if (mayFree) freeBuffer(piece)
  }
}

const emptyBuffer = new Uint8Array(0)
/** The maximum bytes allocated for a frame before its payload arrives, whatever length the frame declares. */
const preallocatedBytesMax = 128 * 1024

/** Received bytes: one array, or a list of arrays such as libp2p's `Uint8ArrayList`. */
export type ReceivedChunk = Uint8Array | (Iterable<Uint8Array> & { readonly byteLength: number })
