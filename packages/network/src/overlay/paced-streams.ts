import type { GossipSubComponents } from '@chainsafe/libp2p-gossipsub'
import { TokenBuckets } from '@instar/core'
import { limitWindow, wrapHandlers } from '@instar/rpc'
import type { Connection, Stream, StreamHandler } from '@libp2p/interface'
import { gossipLimits } from './limits.js'

/** The size of the read buffer. It holds the sender's whole flow-control window, in case `limitWindow` fails to shrink that window. */
const readBufferBytes = 5 * 1024 * 1024

/**
 * Limits how fast gossipsub reads the messages of each peer. gossipsub has no such limit itself, so this function wraps the handlers of
 * gossipsub's streams.
 *
 * Above the limit, the stream is paused. The sender then has to wait, and nothing is lost. Dropping messages would be unsafe: gossipsub
 * would remember the id of a dropped message, and ignore later copies from correct peers.
 */
export function withPacedStreams(components: GossipSubComponents, now: () => number): GossipSubComponents {
  const { bytesPerSecond, bytesAtOnce } = gossipLimits
  const read = new TokenBuckets({ perSecond: bytesPerSecond, atOnce: bytesAtOnce, now })
  return wrapHandlers(components, handler => pacedBy(handler, (peer, bytes) => read.spend(peer, bytes)))
}

function pacedBy(handler: StreamHandler, waitMsAfter: (peer: string, bytes: number) => number): StreamHandler {
  return async (stream: Stream, connection: Connection) => {
    const peer = connection.remotePeer.toString()
    limitWindow(stream, gossipLimits.windowBytesMax)
    await handler(stream, connection)
    // Add our listener only after gossipsub has added its own, because buffered data goes to the first listener.
    setImmediate(() => {
      stream.addEventListener('message', ({ data }) => {
        const waitMs = waitMsAfter(peer, data.byteLength)
        if (waitMs > 0 && stream.readStatus === 'readable') pauseFor(stream, waitMs)
      })
    })
  }
}

function pauseFor(stream: Stream, waitMs: number): void {
  // Enlarge the read buffer, because the sender may still use the flow-control window that it was granted earlier.
  stream.maxReadBufferLength = Math.max(stream.maxReadBufferLength, readBufferBytes)
  stream.pause()
  setTimeout(() => {
    if (stream.readStatus === 'paused') stream.resume()
  }, waitMs).unref()
}
