/** The exports of `@instar/network/store`: the documents and bundles on disk. Importing them does not load libp2p. */
export { firstFlaw, pathInside, chunksOf, sha256, type ChunkRef } from './bundles/bundle-folder.js'
export { BundleStore } from './bundles/bundle-store.js'
export type { PartialBundle } from './bundles/partial-bundle.js'
export type { AuditHead, AuditEntry } from './store/audit-line.js'
export type { AuditLog } from './store/audit-log.js'
export { auditTail, checkAudit } from './store/check-audit.js'
export {
  assertNotRestoring,
  type DataDirectory,
  loadTrustDocuments,
  openDataDirectory,
  ownCertificatesKey
} from './store/data-directory.js'
export { readOrMakeIdentity } from './store/identity.js'
export { Store } from './store/store.js'
export { assertKnownFormat, markRelease, toStartError } from './store/release-mark.js'
