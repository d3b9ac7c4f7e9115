import type { MessageStream } from '@libp2p/interface'
import { freeBuffer, isFreeable } from '../frame/free-buffers.js'
import { replacePacketDecoder, socketOf, wrapSend } from './private-fields.js'

type Pieces = Uint8Array | Iterable<Uint8Array>

/**
 * Splits received bytes into Noise packets: `u16be length | bytes`. A packet that arrives within one chunk is returned as a view, not
 * copied. A packet of 16 KiB or more is valid only until the generator resumes. Noise has decrypted it into a new buffer by then.
 *
 * The decoder owns the received chunks, and frees the large ones.
 */
export function createPacketDecoder(): (pieces: Pieces) => Generator<Uint8Array> {
  /** The first byte of a length field whose second byte has not arrived yet. */
  let high: number | undefined
  /** The buffer for a packet that spans several received chunks. */
  let held: Uint8Array | undefined
  let filled = 0

  function* cut(piece: Uint8Array): Generator<Uint8Array> {
    const willFree = isFreeable(piece)
    let at = 0
    while (at < piece.byteLength) {
      if (held === undefined) {
        if (high === undefined && piece.byteLength - at === 1) {
          high = piece[at]
          break
        }
        const length = ((high ?? piece[at++] ?? 0) << 8) | (piece[at++] ?? 0)
        high = undefined
        if (length === 0) continue
        // Noise may decrypt a short packet in place. So a short packet is copied if its chunk will be freed.
        if (length <= piece.byteLength - at && (length >= lentBytesMin || !willFree)) {
          yield piece.subarray(at, at + length)
          at += length
          continue
        }
        held = length < lentBytesMin ? Buffer.allocUnsafe(length) : borrow().subarray(0, length)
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
        if (whole.byteLength >= lentBytesMin) spare = whole.buffer
      }
    }
    if (willFree) freeBuffer(piece)
  }

  return function* (pieces) {
    if (pieces instanceof Uint8Array) yield* cut(pieces)
    else for (const piece of pieces) yield* cut(piece)
  }
}

/**
 * Packets of at least this length are reassembled in one buffer that all connections reuse. `noiseCrypto` must not decrypt such a packet in
 * place.
 */
export const lentBytesMin = 16 * 1024
const packetBytesMax = 0xffff
let spare: ArrayBufferLike | undefined

function borrow(): Buffer {
  const buffer = spare === undefined ? Buffer.allocUnsafeSlow(packetBytesMax) : Buffer.from(spare)
  spare = undefined
  return buffer
}

/**
 * Gives a Noise connection a faster packet decoder. The original decoder throws and catches an error whenever it runs out of bytes, which
 * doubles the cost of a short packet.
 */
export function readByPackets(secured: MessageStream): MessageStream {
  replacePacketDecoder(secured, createPacketDecoder())
  return secured
}

/**
 * Makes the connection send each message with one system call. By default, the TCP transport writes the length, data and tag of a Noise
 * packet separately, which takes three to five system calls. This function copies small messages into one buffer, and sends large messages
 * with one vectored write. It frees their encrypted bytes if the kernel has taken all of them.
 */
export function combineWrites(connection: MessageStream): MessageStream {
  const socket = socketOf(connection)
  return wrapSend(connection, send => data => {
    if (data instanceof Uint8Array) return send(data)
    if (socket === undefined || data.byteLength < gatheredBytesMin) return send(data.subarray())
    socket.cork()
    try {
      return send(data)
    } finally {
      socket.uncork()
      const isWritten = socket.writableLength === 0 && connection.writeBufferLength === 0
      if (isWritten) for (const piece of data) if (isFreeable(piece)) freeBuffer(piece)
    }
  })
}

/** Below this message size, copying into one buffer is cheaper than a vectored write. */
const gatheredBytesMin = 16 * 1024
