export { createLocalNetwork, LocalNetwork, type LocalNetworkInit, type PublishInit } from './local-network.js'
export { LocalPeer, type StartOptions } from './local-peer.js'
export { instarPath, runInstar } from './run-instar.js'
export type { ControlEvent, PeerStatus } from '@instar/node/control'
