import type { MessageStream } from '@libp2p/interface'
import { freeBuffer, isFreeableBuffer } from '../frame/free-buffers.js'
import { replacePacketDecoder, socketOf, wrapSend } from './private-fields.js'

type Chunks = Uint8Array | Iterable<Uint8Array>

/**
 * Splits received bytes into Noise packets: `u16be length | bytes`. A packet that arrives within one chunk is returned as a view, not
 * copied. A packet of 16 KiB or more is valid only until the generator resumes. That is long enough, because Noise has decrypted the packet
 * into a new buffer by then.
 *
 * The decoder owns the received chunks, and frees the large ones.
 */
export function createPacketDecoder(): (chunks: Chunks) => Generator<Uint8Array> {
  /** The first byte of a length field whose second byte has not arrived yet. */
  let high: number | undefined
  /** The buffer for a packet that spans several received chunks. */
  let held: Uint8Array | undefined
  let filled = 0

  function* splitChunk(chunk: Uint8Array): Generator<Uint8Array> {
    const willFree = isFreeableBuffer(chunk)
    let at = 0
    while (at < chunk.byteLength) {
      if (held === undefined) {
        if (high === undefined && chunk.byteLength - at === 1) {
          high = chunk[at]
          break
        }
        const length = ((high ?? chunk[at++] ?? 0) << 8) | (chunk[at++] ?? 0)
        high = undefined
        if (length === 0) continue
        // Noise may decrypt a short packet in place, so the plaintext would still point into the received chunk. If that chunk will be
        // freed, copy the short packet first.
        if (length <= chunk.byteLength - at && (length >= pooledPacketBytesMin || !willFree)) {
          yield chunk.subarray(at, at + length)
          at += length
          continue
        }
        held = length < pooledPacketBytesMin ? Buffer.allocUnsafe(length) : takePooledBuffer().subarray(0, length)
        filled = 0
      }
      const part = chunk.subarray(at, at + held.byteLength - filled)
      held.set(part, filled)
      filled += part.byteLength
      at += part.byteLength
      if (filled === held.byteLength) {
        const whole = held
        held = undefined
        yield whole
        if (whole.byteLength >= pooledPacketBytesMin) pooledBuffer = whole.buffer
      }
    }
    if (willFree) freeBuffer(chunk)
  }

  return function* (chunks) {
    if (chunks instanceof Uint8Array) yield* splitChunk(chunks)
    else for (const chunk of chunks) yield* splitChunk(chunk)
  }
}

/**
 * Packets of at least this length are reassembled in one buffer that all connections reuse. Because that buffer is reused, `noiseCrypto`
 * must not decrypt such a packet in place.
 */
export const pooledPacketBytesMin = 16 * 1024
const packetBytesMax = 0xffff
let pooledBuffer: ArrayBufferLike | undefined

function takePooledBuffer(): Buffer {
  const buffer = pooledBuffer === undefined ? Buffer.allocUnsafeSlow(packetBytesMax) : Buffer.from(pooledBuffer)
  pooledBuffer = undefined
  return buffer
}

/**
 * Gives a Noise connection a faster packet decoder. The original decoder throws and catches an error whenever it runs out of bytes, which
 * doubles the cost of a short packet.
 */
export function installPacketDecoder(secured: MessageStream): MessageStream {
  replacePacketDecoder(secured, createPacketDecoder())
  return secured
}

/**
 * Makes the connection send each message with one system call. By default, the TCP transport writes the length, data and tag of a Noise
 * packet separately, which takes three to five system calls. This function copies small messages into one buffer, and sends large messages
 * with one vectored write. If the kernel has accepted a whole large message, the function frees the buffer with the encrypted bytes.
 */
export function combineWrites(connection: MessageStream): MessageStream {
  const socket = socketOf(connection)
  return wrapSend(connection, send => data => {
    if (data instanceof Uint8Array) return send(data)
    if (socket === undefined || data.byteLength < vectoredWriteBytesMin) return send(data.subarray())
    socket.cork()
    try {
      return send(data)
    } finally {
      socket.uncork()
      const isWritten = socket.writableLength === 0 && connection.writeBufferLength === 0
      if (isWritten) for (const chunk of data) if (isFreeableBuffer(chunk)) freeBuffer(chunk)
    }
  })
}

/** Below this message size, copying into one buffer is cheaper than a vectored write. */
const vectoredWriteBytesMin = 16 * 1024
