import type { CircuitRelayTransportComponents } from '@libp2p/circuit-relay-v2'
import { noise, type NoiseComponents } from '@libp2p/noise'
import { yamux } from '@libp2p/yamux'
import type { ConnectionEncrypter, MessageStream, StreamMuxerFactory, Transport } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { guardYamuxFrames, limitInboundStreams, limitInitialStreamBytes } from './frame-guard.js'
import { circuitsPerRelayConnectionMax, yamuxLimits } from './limits.js'
import { combineWrites, installPacketDecoder } from './packets.js'
import { noiseCrypto } from './noise-crypto.js'
import {
  createPassiveRelayTransport,
  wrapHandshakes,
  wrapMuxers,
  wrapSend,
  wrapStreamHandlers
} from './private-fields.js'
import { delayWindowUpdates } from './window-updates.js'

/**
 * Creates the libp2p modules that peers and clients connect with: TCP, circuit relay, Noise and Yamux. The wrappers in this folder reduce
 * the overhead per call and limit the memory that a hostile peer can tie up. The wire format remains standard libp2p.
 * @param isOwnRelay - whether this process accepts inbound connections through the given relay. By default, it accepts no relayed
 *   connection
 */
export function createConnectionModules(isOwnRelay: (relay: string) => boolean = () => false) {
  return {
    transports: [tcp({ dialOpts: socketOptions, listenOpts: socketOptions }), createRelayTransportFactory(isOwnRelay)],
    connectionEncrypters: [createEncrypter],
    streamMuxers: [createMuxerFactory()]
  }
}

/** Raise the high-water mark. With Node's default, a single large packet would block all writes until the socket drains. */
const socketOptions = { noDelay: true, highWaterMark: 256 * 1024 }

/**
 * Creates the factory of libp2p's circuit relay transport, with relay discovery disabled. A peer chooses its relays itself, and a client
 * needs no relay of its own.
 */
function createRelayTransportFactory(isOwnRelay: (relay: string) => boolean) {
  return (components: CircuitRelayTransportComponents): Transport =>
    createPassiveRelayTransport(
      wrapStreamHandlers(
        components,
        accept => (stream, relay) =>
          isOwnRelay(relay.remotePeer.toString())
            ? accept(stream, relay)
            : stream.abort(new Error('not a relay of this peer'))
      )
    )
}

function createEncrypter(components: NoiseComponents): ConnectionEncrypter {
  return wrapHandshakes(noise({ crypto: noiseCrypto })(components), combineWrites, installPacketDecoder)
}

function createMuxerFactory(): () => StreamMuxerFactory {
  const { inboundStreamsMax, windowBytesMax, unreadBytesMax } = yamuxLimits
  const create = yamux({
    maxInboundStreams: inboundStreamsMax + circuitsPerRelayConnectionMax,
    // These pings only prevent the socket's idle timeout of two minutes. Separate pings detect dead connections.
    keepAliveInterval: 90_000,
    streamOptions: { maxStreamWindowSize: windowBytesMax, maxReadBufferLength: unreadBytesMax }
  })
  return () =>
    wrapMuxers(
      create(),
      createMuxer => connection =>
        limitInboundStreams(
          limitInitialStreamBytes(createMuxer(guardYamuxFrames(delayWindowUpdates(dropLateWrites(connection)))))
        )
    )
}

/**
 * Makes a write to an ended connection return false instead of throwing. Such a write happens if a relayed connection ends while Yamux
 * still has received bytes to process. Yamux writes inside event listeners, where an exception would end the process.
 */
function dropLateWrites(connection: MessageStream): MessageStream {
  return wrapSend(connection, send => data => {
    try {
      return send(data)
    } catch {
      // Ignore the error. libp2p has already closed the connection, and its close event notifies all streams.
      return false
    }
  })
}
