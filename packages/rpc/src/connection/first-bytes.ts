import type { Stream, StreamMuxer } from '@libp2p/interface'
import { connectionLimits } from './limits.js'

interface Inner extends StreamMuxer {
  /** Called by Yamux when the other end has opened a stream. */
  onRemoteStream?: (stream: InnerStream) => void
}

interface InnerStream extends Stream {
  onData?: (data: { readonly byteLength: number }) => void
}

/**
 * Limits how many bytes the other end can send on two kinds of stream: streams without a protocol yet, and streams of libp2p's built-in
 * protocols. libp2p buffers up to 4 MiB for each such stream, so many connections could exhaust the memory.
 *
 * The function wraps `onRemoteStream` and `onData`, which are not part of libp2p's public interface. If an update of libp2p removes them,
 * the limit is not applied and a test fails.
 */
export function boundFirstBytes<T extends StreamMuxer>(muxer: T): T {
  const inner: Inner = muxer
  const open = inner.onRemoteStream?.bind(inner)
  if (open === undefined) return muxer
  inner.onRemoteStream = stream => {
    bound(stream)
    open(stream)
  }
  return muxer
}

function bound(stream: InnerStream): void {
  const take = stream.onData?.bind(stream)
  if (take === undefined) return
  let bytes = 0
  stream.onData = data => {
    if (stream.protocol === '' || stream.protocol.startsWith('/ipfs/')) {
      bytes += data.byteLength
      if (bytes > connectionLimits.firstBytesMax) {
        stream.abort(
          new Error(`more than ${connectionLimits.firstBytesMax} bytes for ${stream.protocol || 'no protocol'}`)
        )
        return
      }
    }
    take(data)
  }
}
