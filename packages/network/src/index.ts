export { toAdmission, AdmissionChecker, countsAt, type Announcer } from './admission/admission-checker.js'
export { AdmissionService } from './admission/admission-service.js'
export type { FetchProgress } from './bundles/download.js'
export { BundleExchange } from './bundles/bundle-exchange.js'
export { bundleSources, isStillSpreading } from './bundles/bundle-sources.js'
export { peerOf } from './overlay/address-book.js'
export { assertAddresses, isBootstrapAddress } from './overlay/address-forms.js'
export {
  openAnnouncement,
  readStoredAnnouncement,
  toReceivedAtMs,
  sealAnnouncement
} from './overlay/announcement-envelope.js'
export { Announcements } from './overlay/announcements.js'
export type { BannedPeer } from './overlay/ban-list.js'
export type { Contacts } from './overlay/contacts.js'
export { HeadTopic } from './overlay/head-topic.js'
export { Overlay } from './overlay/overlay.js'
export { RunRecord } from './overlay/own-run.js'
export { type Refusal, Refusals } from './overlay/refusals.js'
export { catchUp } from './sync/catch-up.js'
export { HistoryWatch } from './sync/history-watch.js'
export { syncProtocol, type Credential, type SharedOutput } from './sync/messages.js'
export { clockProblem, NeighbourClocks } from './sync/neighbour-clocks.js'
export { UnreadableData } from './sync/unreadable-data.js'
export { Sync } from './sync/sync.js'
export { type OnlineKeysOptions, type OnlineSigner, openOnlineSigner } from './trust/online-signer.js'
export { type RenewalStatus, Renewal } from './trust/renewal.js'
export { TrustService } from './trust/trust-service.js'
