/** The exports of `@instar/network/store`: the documents and bundles on disk. Importing them does not load libp2p. */
export { firstFlaw, pathInside, chunksOf, readChunkAt, sha256, type ChunkRef } from './bundles/bundle-folder.js'
export { BundleStore } from './bundles/bundle-store.js'
export type { PartialBundle } from './bundles/partial-bundle.js'
export type { AuditHead, AuditEntry } from './store/audit-line.js'
export type { AuditLog } from './store/audit-log.js'
export { auditTail, checkAudit } from './store/check-audit.js'
export { type DataDirectory, openDataDirectory } from './store/data-directory.js'
export type { Store, StoredAnnouncement } from './store/store.js'
