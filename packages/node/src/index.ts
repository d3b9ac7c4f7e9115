export { ControlServer } from './operator/control/control-server.js'
export { assertValidPeerOptions, createPeer, type Peer } from './peer/peer.js'
export type { OwnObjectOptions } from './peer/own-object.js'
export type { NetworkMember, PeerEventMap, VersionChange } from './peer/peer-event-target.js'
export { resetPeer } from './peer/reset-peer.js'
export { restorePeer, type RestorePreview } from './peer/restore-peer.js'
export type { PeerOptions } from './operator/settings/options.js'
export {
  adoptFolders,
  configureStoppedOrNewPeer,
  configureStoppedPeer,
  listWritableFolders,
  loadGrantedPaths,
  loadProgramSettings,
  type StoredMount,
  type StoredProgramSettings
} from './operator/settings/stopped-peer.js'
// The published package bundles its own copy of these error classes. Callers must import them from here, or `instanceof` fails.
export { CallError, InstarError, instarVersion } from '@instar/formats'
export { loadTrustStateAndPeerVersions, type PeerClassAndVersions } from './peer/stored-releases.js'
export { summarisePeerData } from './peer/summarise-data.js'
export {
  clearStartMarkerOnEnvironmentError,
  isSelfUpdateEnabled,
  shouldLaunchNewerInstar
} from './storage/launcher-files.js'
export { setHeapGrowth } from '@instar/rpc'
