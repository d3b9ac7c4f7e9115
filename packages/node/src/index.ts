export { ControlServer } from './operator/control/control-server.js'
export { readStoredAnnouncement, sealAnnouncement } from '@instar/network'
export { assertPeerOptions, createPeer, type Peer } from './peer/peer.js'
export { resetPeer } from './peer/reset-peer.js'
export { restorePeer, type RestoreOffer } from './peer/restore-peer.js'
export type { PeerOptions } from './operator/settings/options.js'
export {
  adoptFolders,
  configBeforeStart,
  grantedPaths,
  loadProgramSettings,
  type ProgramSettings,
  stoppedPeerConfig,
  type StoredMount,
  writableFolders
} from './operator/settings/stopped-peer.js'
export { instarVersion } from '@instar/core'
export { loadStoredReleases, type PeerPosition } from './peer/stored-releases.js'
export { summariseData } from './peer/summarise-data.js'
export { isOptedIn, maybeExcuseStart, needsLauncher } from './storage/launcher-files.js'
export { setHeapGrowth } from '@instar/rpc'
