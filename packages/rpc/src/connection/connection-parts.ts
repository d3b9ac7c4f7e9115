import { noise, type NoiseComponents } from '@libp2p/noise'
import { yamux } from '@libp2p/yamux'
import type { ConnectionEncrypter, SecuredConnection, StreamMuxerFactory } from '@libp2p/interface'
import { tcp } from '@libp2p/tcp'
import { boundFirstBytes, guardFrames } from './frame-guard.js'
import { connectionLimits } from './limits.js'
import { combineWrites, readByPackets } from './packets.js'
import { noiseCrypto } from './noise-crypto.js'
import { holdWindowUpdates } from './window-updates.js'

/**
 * The libp2p modules that peers and clients connect with: TCP, Noise and Yamux. The wrappers in this folder reduce the overhead per call
 * and limit the memory that a hostile peer can tie up. The wire format remains standard libp2p.
 */
export function connectionParts() {
  return {
    transports: [tcp({ dialOpts: socketOptions, listenOpts: socketOptions })],
    connectionEncrypters: [createEncrypter],
    streamMuxers: [createMuxerFactory()]
  }
}

/** Raise the high-water mark. With Node's default, a single large packet would block all writes until the socket drains. */
const socketOptions = { noDelay: true, highWaterMark: 256 * 1024 }

function createEncrypter(components: NoiseComponents): ConnectionEncrypter {
  const encrypter = noise({ crypto: noiseCrypto })(components)
  const secureInbound = encrypter.secureInbound.bind(encrypter)
  const secureOutbound = encrypter.secureOutbound.bind(encrypter)
  encrypter.secureInbound = async (connection, options) =>
    tuned(await secureInbound(combineWrites(connection), options))
  encrypter.secureOutbound = async (connection, options) =>
    tuned(await secureOutbound(combineWrites(connection), options))
  return encrypter
}

function tuned<T>(secured: SecuredConnection<T>): SecuredConnection<T> {
  return { ...secured, connection: readByPackets(secured.connection) }
}

function createMuxerFactory(): () => StreamMuxerFactory {
  const { inboundStreamsMax, windowBytesMax, unreadBytesMax } = connectionLimits
  const create = yamux({
    maxInboundStreams: inboundStreamsMax,
    // These pings only keep the socket from its idle timeout of two minutes. Dead connections are found by other pings.
    keepAliveInterval: 90_000,
    streamOptions: { maxStreamWindowSize: windowBytesMax, maxReadBufferLength: unreadBytesMax }
  })
  return () => {
    const factory = create()
    const createStreamMuxer = factory.createStreamMuxer.bind(factory)
    factory.createStreamMuxer = connection =>
      boundFirstBytes(createStreamMuxer(guardFrames(holdWindowUpdates(connection))))
    return factory
  }
}
