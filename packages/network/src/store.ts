/** The exports of `@instar/network/store`: the documents and bundles on disk. Importing them does not load libp2p. */
export {
  type ChunkRef,
  hashBundleBytes,
  listFileChunks,
  resolveBundleFilePath,
  validateBundleFolder
} from './bundles/bundle-folder.js'
export { BundleStore } from './bundles/bundle-store.js'
export type { PartialBundle } from './bundles/partial-bundle.js'
export type { AuditEntry } from './store/audit-line.js'
export type { AuditLog } from './store/audit-log.js'
export { checkPeerAuditLog, loadAuditLogTail } from './store/check-audit.js'
export {
  assertNotRestoring,
  type DataDirectory,
  loadTrustDocuments,
  openDataDirectory,
  ownCertificatesKey
} from './store/data-directory.js'
export { readOrCreateIdentityKey } from './store/identity.js'
export { AutoReopeningDatabase } from './store/reopening-database.js'
export { PeerDatabase } from './store/store.js'
export { assertSupportedDataFormat, toPeerStartError, writeReleaseMarker } from './store/release-marker.js'
