import type { MessageStream } from '@libp2p/interface'

type Pieces = Uint8Array | Iterable<Uint8Array>

/** Splits received bytes into Noise packets: `u16be length | bytes`. A packet that arrives within one piece is returned as a view, not copied. */
export function createPacketDecoder(): (pieces: Pieces) => Generator<Uint8Array> {
  /** The first byte of a length field whose second byte has not arrived yet. */
  let high: number | undefined
  /** The buffer for a packet that spans several received chunks. */
  let held: Uint8Array | undefined
  let filled = 0

  function* cut(piece: Uint8Array): Generator<Uint8Array> {
    let at = 0
    while (at < piece.byteLength) {
      if (held === undefined) {
        if (high === undefined && piece.byteLength - at === 1) {
          high = piece[at]
          return
        }
        const length = ((high ?? piece[at++] ?? 0) << 8) | (piece[at++] ?? 0)
        high = undefined
        if (length <= piece.byteLength - at) {
          if (length > 0) yield piece.subarray(at, at + length)
          at += length
          continue
        }
        held = Buffer.allocUnsafe(length)
        filled = 0
      }
      const part = piece.subarray(at, at + held.byteLength - filled)
      held.set(part, filled)
      filled += part.byteLength
      at += part.byteLength
      if (filled === held.byteLength) {
        const whole = held
        held = undefined
        yield whole
      }
    }
  }

  return function* (pieces) {
    if (pieces instanceof Uint8Array) yield* cut(pieces)
    else for (const piece of pieces) yield* cut(piece)
  }
}

interface PacketReader {
  buffer: { readonly byteLength: number; subarray(): Uint8Array }
  decode(pieces: Pieces): Generator<Uint8Array>
}

/**
 * Gives a Noise connection a faster packet decoder. The original decoder throws and catches an error whenever it runs out of bytes, which
 * doubles the cost of a short packet. If Noise's private decoder field is missing, this function does nothing.
 */
export function readByPackets(secured: MessageStream): MessageStream {
  const { decoder } = secured as { readonly decoder?: Partial<PacketReader> }
  if (typeof decoder?.decode !== 'function' || decoder.buffer === undefined) return secured
  const decode = createPacketDecoder()
  const { buffer } = decoder
  let begun = false
  decoder.decode = function* (pieces) {
    // The start of a packet may have arrived together with the handshake. The original decoder has then buffered those bytes.
    if (!begun && buffer.byteLength > 0) yield* decode(buffer.subarray())
    begun = true
    yield* decode(pieces)
  }
  return secured
}
