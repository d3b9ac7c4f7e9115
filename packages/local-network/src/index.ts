export { DevProcess } from './dev-process.js'
export { createLocalNetwork, LocalNetwork, type LocalNetworkInit, type PublishInit } from './local-network.js'
export { instarExecutablePath, LocalPeer, type LocalPeerStartOptions, runInstar } from '@instar/cli'
export { createTemporaryFolder, type PeerStatus, resolveTemporaryRoot } from '@instar/node/control'
