// The entry point `@instar/cli/testing`. It runs scheduling functions, and networks of real peers on this machine.
export { createTemporaryFolder, type PeerStatus, resolveTemporaryRoot } from '@instar/node/control'
export { instarExecutablePath, LocalPeer, type LocalPeerStartOptions, runInstar } from './local/local-peer.js'
export { DevProcess } from './testing/dev-process.js'
export { loadSchedule, type OtherPeers, type Situation } from './testing/load-schedule.js'
export { createLocalNetwork, LocalNetwork, type LocalNetworkInit, type PublishInit } from './testing/local-network.js'
