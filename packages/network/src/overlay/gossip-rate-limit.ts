import type { GossipSubComponents } from '@chainsafe/libp2p-gossipsub'
import { TokenBuckets } from '@instar/formats'
import { limitStreamWindow, wrapStreamHandlers } from '@instar/rpc'
import type { Connection, Stream, StreamHandler } from '@libp2p/interface'
import { gossipFrameLimits } from './compression.js'
import { gossipLimits } from './limits.js'

/** The size of the read buffer. It holds the sender's whole flow-control window, in case `limitStreamWindow` fails to shrink that window. */
const readBufferBytes = 5 * 1024 * 1024

/**
 * Limits how fast gossipsub reads the messages of each peer. gossipsub has no such limit itself, so this function wraps the handlers of
 * gossipsub's streams.
 *
 * Above the limit, the stream is paused. The sender then has to wait, and nothing is lost. Dropping messages would be unsafe: gossipsub
 * would cache the id of a dropped message, and ignore later copies from correct peers.
 *
 * A stranger's compressed frames count with the largest size that they can have after decompression.
 */
export function withGossipRateLimit(
  components: GossipSubComponents,
  now: () => number,
  isAdmitted: (peer: string) => boolean = () => true
): GossipSubComponents {
  const { bytesPerSecond, bytesAtOnce } = gossipLimits
  const read = new TokenBuckets({ perSecond: bytesPerSecond, atOnce: bytesAtOnce, now })
  const spend: ChargeBytes = (peer, bytes) =>
    read.spend(peer, isAdmitted(peer) ? bytes : bytes * gossipFrameLimits.growthMax)
  return wrapStreamHandlers(components, handler => rateLimitHandler(handler, spend))
}

/** Counts received bytes, and returns for how many milliseconds the stream must pause. */
type ChargeBytes = (peer: string, bytes: number) => number

function rateLimitHandler(handler: StreamHandler, spend: ChargeBytes): StreamHandler {
  return async (stream: Stream, connection: Connection) => {
    const peer = connection.remotePeer.toString()
    limitStreamWindow(stream, gossipLimits.windowBytesMax)
    await handler(stream, connection)
    // Add our listener only after gossipsub has added its own, because buffered data goes to the first listener.
    setImmediate(() => {
      stream.addEventListener('message', ({ data }) => {
        const waitMs = spend(peer, data.byteLength)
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
