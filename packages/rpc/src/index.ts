export type { CallHeader } from './call/call-header.js'
export { locateMemberMethod } from './call/locate.js'
export {
  createRetryCounters,
  type RetryCounters,
  type RpcCall,
  RpcCaller,
  type RpcCallerInit
} from './caller/caller.js'
export type { CallHandler, Cancellation } from './channel/calls.js'
export { Channel } from './channel/channel.js'
export { CallerQuotas, type CallerLimits } from './channel/caller-quotas.js'
export { defaultChannelLimits, type ChannelLimits } from './channel/limits.js'
export {
  buildRelayedAddress,
  classifyAddressScope,
  relayAddressOf,
  sortByReachability
} from './connection/addresses.js'
export { createConnectionModules } from './connection/connection-modules.js'
export {
  Connector,
  DialFailure,
  dialTimeoutMs,
  formatDialFailures,
  type AddressFailure
} from './connection/connector.js'
export { circuitsPerRelayConnectionMax, relayProtocols } from './connection/limits.js'
export { closeIfSilent, createTrafficDetector, pingAndAwaitResponse } from './connection/ping.js'
export {
  addGossipLayer,
  createListenAddressService,
  disableGossipDeliveryRecords,
  evictSeenGossipMessage,
  type GossipFrame,
  type GossipOutboundStream,
  gossipScoreOf,
  limitStreamWindow,
  restrictGossipRecipients,
  throttleIHaveMessages,
  wrapStreamHandlers
} from './connection/private-fields.js'
export {
  encodeHello,
  exchangeHellos,
  helloAddressesMax,
  type HelloExchangeResult,
  helloRevokedPeersMax,
  helloVersionsMax,
  type RpcHello
} from './hello/hello.js'
export { ChannelPool } from './caller/channel-pool.js'
export { signalWithTimeout, waitAtMost } from './channel/with-timeout.js'
export { enableBufferGc, maybeRunBufferGc, setHeapGrowth } from './transport/buffer-gc.js'
export type { FrameTransport, TransportEvents } from './transport/frame-transport.js'
export { createTransportPair } from './transport/in-memory.js'
export { Libp2pTransport } from './transport/libp2p-stream.js'
export { SocketTransport } from './transport/socket.js'
export { Tunnel, type TunnelSocketHandler } from './tunnel/tunnel.js'
export { TunnelSocket, type CallOutcome } from './tunnel/tunnel-socket.js'
export {
  decodeSubscribeBody,
  decodeSubscriptionNumbers,
  encodeSubscriptionUpdate,
  pullMethod,
  subscriptionsPerMessageMax,
  unwatchMethod,
  watchMethod,
  type EncodedWatchEvent
} from './watch/messages.js'
export { QueryWatcher, type WatchedCall } from './watch/watcher.js'

/** The libp2p protocol id of calls between peers. Its number increases with each incompatible change of the format (§16). */
export const rpcProtocol = '/instar/rpc/1'

/** The libp2p protocol id of the tunnels that carry the connections between members' programs. */
export const tunnelProtocol = '/instar/tunnel/1'
