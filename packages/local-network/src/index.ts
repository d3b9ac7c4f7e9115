export { DevProcess } from './dev-process.js'
export { createLocalNetwork, LocalNetwork, type LocalNetworkInit, type PublishInit } from './local-network.js'
export { instarPath, LocalPeer, runInstar, type StartOptions } from '@instar/cli'
export type { PeerStatus } from '@instar/node/control'
