export { connect } from './client.js'
export type {
  CallOptions,
  Client,
  DescribeOptions,
  KnownPeer,
  ObjectOptions,
  UntypedCall,
  UntypedWatch
} from './client.js'
export type { ClientLog, ClientTimeouts, ConnectOptions } from './connect-options.js'
export type { Dialler } from './dialler.js'
export type { ServedContract, ServedMethod } from '@instar/simulator-runtime/codec'
// Re-exported so that client programs need no other Instar package.
export { CallError, InstarError, type CallErrorCode } from '@instar/formats'
export { del, get, json, patch, post, put } from '@instar/simulator-runtime'
export {
  command,
  defineContract,
  flow,
  query,
  revision,
  type ClientOf,
  type Contract,
  type StubOf,
  type WatchEvent,
  type WatchOptions
} from '@instar/simulator-runtime'
