export {
  AdmissionChecker,
  type AdmissionSubject,
  isAdmissionValid,
  toPeerAdmission
} from './admission/admission-checker.js'
export { AdmissionService } from './admission/admission-service.js'
export { SyncCredentialManager } from './sync/credentials.js'
export type { BundleFetchProgress } from './bundles/download.js'
export { BundleExchange } from './bundles/bundle-exchange.js'
export { isBundleStillPropagating, listBundleSources } from './bundles/bundle-sources.js'
export { LivenessTracker } from './liveness/liveness.js'
export { LookupService } from './lookup/lookup-service.js'
export { peerIdOfAddress } from './overlay/address-book.js'
export { assertUsableAddresses, isValidBootstrapAddress } from './overlay/address-validation.js'
export {
  openAnnouncement,
  readStoredAnnouncement,
  toSilentSinceMs,
  sealAnnouncement
} from './overlay/announcement-envelope.js'
export { AnnouncementService } from './overlay/announcements.js'
export type { BannedPeer } from './overlay/ban-list.js'
export type { PeerConnectivity } from './overlay/connectivity.js'
export { TrustUpdateTopic } from './overlay/head-topic.js'
export { Overlay } from './overlay/overlay.js'
export { DuplicatePeerGuard } from './overlay/duplicate-peer-guard.js'
export { type RejectionCount, RejectionCounter } from './overlay/rejection-counter.js'
export { fetchDocumentsBeforeStart } from './sync/fetch-before-start.js'
export { pullDocumentsFromNeighbours } from './sync/pull-from-neighbours.js'
export { HistoryMismatchDetector } from './sync/history-mismatch-detector.js'
export { syncProtocol, type PeerSupportDetails, type SharedFailureOutput } from './sync/messages.js'
export { ClockSkewDetector, describeClockDifference } from './sync/neighbour-clocks.js'
export { UnreadableDataTracker } from './sync/unreadable-data.js'
export { SyncService } from './sync/sync.js'
export { type OnlineKeysOptions, type OnlineSigner, openOnlineSigner } from './trust/online-signer.js'
export { TrustRenewal, type TrustRenewalStatus } from './trust/renewal.js'
export { TrustService } from './trust/trust-service.js'
