import { TokenBucket } from '@instar/formats'
import type { MessageStream, Stream, StreamMessageEvent, StreamMuxer } from '@libp2p/interface'
import { readUint32 } from '../frame/frame.js'
import { offerBufferOwnership } from '../frame/free-buffers.js'
import { relayProtocols, yamuxLimits } from './limits.js'
import { filterInboundData } from './private-fields.js'

/**
 * Ends a connection that sends abusive Yamux frames: frames longer than the window, or too many new streams or pings per second.
 *
 * Yamux has no such limits. It buffers a frame of up to 4 GiB before it checks the window. It also queues any number of pongs for a peer
 * that does not read them.
 *
 * Call this before the muxer is created, because the guard must see each message first.
 */
export function guardYamuxFrames(
  connection: MessageStream,
  now: () => number = () => performance.now()
): MessageStream {
  const inspect = createFrameInspector(now)
  connection.maxWriteBufferLength = yamuxLimits.unsentBytesMax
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
export function limitInitialStreamBytes<T extends StreamMuxer>(muxer: T): T {
  const { firstBytesMax } = yamuxLimits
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
export function limitInboundStreams<T extends StreamMuxer>(muxer: T): T {
  const relayed: readonly string[] = Object.values(relayProtocols)
  const counts = ({ direction, protocol }: Stream) => direction === 'inbound' && !relayed.includes(protocol)
  filterInboundData(muxer, stream => {
    const isWithinLimit = muxer.streams.filter(counts).length < yamuxLimits.inboundStreamsMax
    // Defer the abort until the muxer has registered the stream. Otherwise the muxer would not notice that the stream has ended.
    if (!isWithinLimit) queueMicrotask(() => stream.abort(new Error('too many streams')))
    return () => isWithinLimit
  })
  return muxer
}

/**
 * Creates a function that validates the Yamux frames in the received chunks, in order. That function describes the first violation, or
 * returns undefined. Do not call it again after a violation.
 *
 * If a chunk contains only one frame body and ends with that body, the function lets the reader of that stream take ownership of the
 * chunk's buffer and free it. This is safe, because Yamux has read the frame headers by then.
 */
export function createFrameInspector(
  now: () => number
): (chunks: Uint8Array | Iterable<Uint8Array>) => string | undefined {
  const { windowBytesMax, opensPerSecond, opensAtOnce } = yamuxLimits
  const head = new Uint8Array(headerBytes)
  let filled = 0
  /** Bytes of the current frame's body that have not arrived yet. */
  let body = 0
  const allowance = new TokenBucket(opensPerSecond, opensAtOnce, now())

  function validateHeader(): string | undefined {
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

  function read(chunk: Uint8Array): string | undefined {
    let bodies = 0
    for (let at = 0; at < chunk.byteLength;) {
      if (body > 0) {
        const skipped = Math.min(body, chunk.byteLength - at)
        body -= skipped
        at += skipped
        if (++bodies === 1 && at === chunk.byteLength) offerBufferOwnership(chunk)
        continue
      }
      const part = Math.min(headerBytes - filled, chunk.byteLength - at)
      head.set(chunk.subarray(at, at + part), filled)
      filled += part
      at += part
      if (filled < headerBytes) return undefined
      filled = 0
      const fault = validateHeader()
      if (fault !== undefined) return fault
    }
    return undefined
  }

  return chunks => {
    if (chunks instanceof Uint8Array) return read(chunks)
    for (const chunk of chunks) {
      const fault = read(chunk)
      if (fault !== undefined) return fault
    }
    return undefined
  }
}

const headerBytes = 12
const kinds = { data: 0, ping: 2 }
const flags = { open: 1 }
