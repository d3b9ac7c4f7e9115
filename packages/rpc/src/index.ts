export {
  callHeaderBytesMax,
  decodeCallHeader,
  encodeCallHeader,
  type CallHeader,
  type CallKind
} from './call/call-header.js'
export { decodeFailure, encodeFailure } from './call/failure.js'
export { Caller, type Call, type CallerInit } from './caller/caller.js'
export type { CallHandler, Cancellation, IncomingCall } from './channel/call-handler.js'
export {
  Channel,
  type ChannelCounters,
  type ChannelEnd,
  type ChannelEndCode,
  type ChannelInit,
  type RequestOptions
} from './channel/channel.js'
export type { Goodbye } from './channel/goodbye.js'
export { CallerQuotas, type CallerQuotasInit, type CallerLimits } from './channel/caller-quotas.js'
export { defaultChannelLimits, type ChannelLimits } from './channel/limits.js'
export { connectionParts } from './connection/connection-parts.js'
export { greet, type Greeted, type GreetInit } from './hello/greet.js'
export { encodeHello, helloAddressesMax, helloVersionsMax, parseHello, type Hello } from './hello/hello.js'
export { ChannelPool, type ChannelPoolInit } from './pool/channel-pool.js'
export { createRetryCounters, type RetryCounters } from './retry/call-with-retry.js'
export type { RequestId } from './retry/session.js'
export type { Chunk, FrameTransport, TransportEvents } from './transport/frame-transport.js'
export { Libp2pTransport } from './transport/libp2p-stream.js'
export { SocketTransport } from './transport/socket.js'

/** The libp2p protocol id of calls between peers. Its number increases with each incompatible change of the format (§16). */
export const rpcProtocol = '/instar/rpc/1'
