export type { CallHeader } from './call/call-header.js'
export { locateMethod } from './call/locate.js'
export { Caller, type Call, type CallerInit, createRetryCounters, type RetryCounters } from './caller/caller.js'
export type { CallHandler, Cancellation } from './channel/calls.js'
export { Channel } from './channel/channel.js'
export { CallerQuotas, type CallerLimits } from './channel/caller-quotas.js'
export { defaultChannelLimits, type ChannelLimits } from './channel/limits.js'
export { relayAddressOf, relayedAddress, scopeOf, widestFirst } from './connection/addresses.js'
export { connectionParts } from './connection/connection-parts.js'
export { Connector, DialFailure, dialTimeoutMs, failureWords, type AddressFailure } from './connection/connector.js'
export { relayedPerConnectionMax, relayProtocols } from './connection/limits.js'
export { closeIfSilent, roundTrip, watchTraffic } from './connection/ping.js'
export {
  addGossipLayer,
  forgetGossip,
  type GossipFrame,
  type GossipOutput,
  gateGossip,
  gateGossipOffers,
  skipDeliveryRecords,
  gossipScoreOf,
  limitWindow,
  listeningService,
  wrapHandlers
} from './connection/private-fields.js'
export {
  greet,
  type Greeted,
  encodeHello,
  helloAddressesMax,
  helloRevokedMax,
  helloVersionsMax,
  type Hello
} from './hello/hello.js'
export { ChannelPool } from './caller/channel-pool.js'
export type { RequestId } from './caller/session.js'
export { waitAtMost, withTimeout } from './channel/with-timeout.js'
export { enableBufferCollection, maybeCollectBuffers, setHeapGrowth } from './transport/buffer-garbage.js'
export type { FrameTransport, TransportEvents } from './transport/frame-transport.js'
export { createTransportPair } from './transport/in-memory.js'
export { Libp2pTransport } from './transport/libp2p-stream.js'
export { SocketTransport } from './transport/socket.js'
export { Tunnel, type Acceptor } from './tunnel/tunnel.js'
export { TunnelSocket, type CallOutcome } from './tunnel/tunnel-socket.js'
export {
  decodeNumbers,
  decodeOpening,
  encodeUpdate,
  pullMethod,
  subscriptionsPerMessageMax,
  unwatchMethod,
  watchMethod,
  type EncodedEvent
} from './watch/messages.js'
export { offersSubscriptions, Watcher, type WatchedCall } from './watch/watcher.js'

/** The libp2p protocol id of calls between peers. Its number increases with each incompatible change of the format (§16). */
export const rpcProtocol = '/instar/rpc/1'

/** The libp2p protocol id of the tunnels that carry the connections between members' programs. */
export const tunnelProtocol = '/instar/tunnel/1'
