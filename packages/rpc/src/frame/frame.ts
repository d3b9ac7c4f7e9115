/**
 * A frame is `u32be length of the rest | u8 kind | u32be id | payload`. An answer has the `id` of its request. Each end numbers its own requests.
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
  /** A call error, see `call/failure.ts`. */
  failure: 4,
  /** Cancels a call, because the caller has stopped waiting for the answer. */
  cancel: 5,
  ping: 6,
  pong: 7,
  /** JSON with the sender's reason for closing the channel. A stream that ends without a goodbye is treated as a failure. */
  goodbye: 8
} as const

export type FrameKind = (typeof frameKind)[keyof typeof frameKind]

export interface Frame {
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
export const frameRestBytes = 5

const kindMax = frameKind.goodbye

export function isFrameKind(value: number): value is FrameKind {
  return Number.isInteger(value) && value >= 1 && value <= kindMax
}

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

/** Encodes a whole frame, for tests. The channel writes the head and the payload separately. */
export function encodeFrame(kind: FrameKind, id: number, payload: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(frameHeadBytes + payload.byteLength)
  writeFrameHead(bytes, 0, kind, id, payload.byteLength)
  bytes.set(payload, frameHeadBytes)
  return bytes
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
