import { TokenBucket } from '@instar/core'
import type { MessageStream, Stream, StreamMessageEvent, StreamMuxer } from '@libp2p/interface'
import { readUint32 } from '../frame/frame.js'
import { handOverBuffer } from '../frame/free-buffers.js'
import { connectionLimits, relayProtocols } from './limits.js'
import { filterInboundData } from './private-fields.js'

/**
 * Ends a connection that sends abusive Yamux frames: frames longer than the window, or too many new streams or pings per second.
 *
 * Yamux has no such limits. It buffers a frame of up to 4 GiB before it checks the window. It also queues any number of pongs for a peer
 * that does not read them.
 *
 * Call this before the muxer is created, because the guard must see each message first.
 */
export function guardFrames(connection: MessageStream, now: () => number = () => performance.now()): MessageStream {
  const inspect = createFrameInspector(now)
  connection.maxWriteBufferLength = connectionLimits.unsentBytesMax
  connection.addEventListener('message', (event: StreamMessageEvent) => {
    const fault = inspect(event.data)
    if (fault === undefined) return
    // Stop the message from reaching the muxer, which would buffer it.
    event.stopImmediatePropagation()
    connection.abort(new Error(`the other end broke the rules of the muxer: ${fault}`))
  })
  return connection
}

/**
 * Limits how many bytes the other end can send on two kinds of stream: streams without a protocol yet, and streams of libp2p's built-in
 * protocols. libp2p buffers up to 4 MiB for each such stream, so many connections could exhaust the memory.
 */
export function boundFirstBytes<T extends StreamMuxer>(muxer: T): T {
  const { firstBytesMax } = connectionLimits
  filterInboundData(muxer, stream => {
    let total = 0
    return bytes => {
      if (stream.protocol === '' || stream.protocol.startsWith('/ipfs/')) total += bytes
      if (total <= firstBytesMax) return true
      stream.abort(new Error(`more than ${firstBytesMax} bytes for ${stream.protocol || 'no protocol'}`))
      return false
    }
  })
  return muxer
}

/** Resets the streams that exceed `inboundStreamsMax`. Yamux's own limit is higher, because it also counts relayed connections. */
export function boundStreams<T extends StreamMuxer>(muxer: T): T {
  const relayed: readonly string[] = Object.values(relayProtocols)
  const counts = ({ direction, protocol }: Stream) => direction === 'inbound' && !relayed.includes(protocol)
  filterInboundData(muxer, stream => {
    const hasRoom = muxer.streams.filter(counts).length < connectionLimits.inboundStreamsMax
    // The muxer must register the stream first, or it would miss the stream's end.
    if (!hasRoom) queueMicrotask(() => stream.abort(new Error('too many streams')))
    return () => hasRoom
  })
  return muxer
}

/**
 * Creates a function that validates the Yamux frames in the received chunks, in order. That function describes the first violation, or
 * returns undefined. Do not call it again after a violation.
 *
 * If a chunk contains only one frame body and ends with it, the function hands the chunk's buffer over to the reader of that stream. Yamux
 * has read the headers before the reader can free the buffer.
 */
export function createFrameInspector(
  now: () => number
): (pieces: Uint8Array | Iterable<Uint8Array>) => string | undefined {
  const { windowBytesMax, opensPerSecond, opensAtOnce } = connectionLimits
  const head = new Uint8Array(headerBytes)
  let filled = 0
  /** Bytes of the current frame's body that have not arrived yet. */
  let body = 0
  const allowance = new TokenBucket(opensPerSecond, opensAtOnce, now())

  function faultOf(): string | undefined {
    const length = readUint32(head, 8)
    if (head[1] === kinds.data) {
      if (length > windowBytesMax) return `a frame of ${length} bytes, at most ${windowBytesMax} fit its window`
      body = length
    }
    const opens = ((head[3] ?? 0) & flags.open) !== 0
    if ((opens || head[1] === kinds.ping) && !allowance.take(1, now()))
      return `more than ${opensPerSecond} streams or pings a second`
    return undefined
  }

  function read(piece: Uint8Array): string | undefined {
    let bodies = 0
    for (let at = 0; at < piece.byteLength;) {
      if (body > 0) {
        const skipped = Math.min(body, piece.byteLength - at)
        body -= skipped
        at += skipped
        if (++bodies === 1 && at === piece.byteLength) handOverBuffer(piece)
        continue
      }
      const part = Math.min(headerBytes - filled, piece.byteLength - at)
      head.set(piece.subarray(at, at + part), filled)
      filled += part
      at += part
      if (filled < headerBytes) return undefined
      filled = 0
      const fault = faultOf()
      if (fault !== undefined) return fault
    }
    return undefined
  }

  return pieces => {
    if (pieces instanceof Uint8Array) return read(pieces)
    for (const piece of pieces) {
      const fault = read(piece)
      if (fault !== undefined) return fault
    }
    return undefined
  }
}

const headerBytes = 12
const kinds = { data: 0, ping: 2 }
const flags = { open: 1 }
