/** The exports of `@instar/node/control`, for programs that control a running peer. Importing them does not load the peer itself. */
export { fromBase64, toBase64 } from './operator/schema/base64.js'
export {
  instarReleaseHeader,
  readControlApiAccess,
  validateCliRelease,
  type ControlApiAccess
} from './operator/control/control-access.js'
export type {
  BundleUploadStatus,
  CertificateResponse,
  ContractRequest,
  DocumentVerdict,
  ExportedAnnouncement,
  GarbageCollectionReport,
  GarbageItem,
  HoldTarget,
  NeighbourTrustDocumentVersions,
  OperatorCallRequest,
  OperatorCallResponse,
  PeerBundleAvailability,
  PeerContractResponse,
  TrustDocuments,
  TrustDocumentSubmission,
  WatchedResult,
  WatchQuery
} from './operator/schema/control-types.js'
export type { RehearsalReport } from './engine/state-rehearsals.js'
export type { PeerControl } from './operator/control/peer-control.js'
export { isTimeZone } from './operator/schema/policy-schema.js'
export type { PolicyRuleName, PolicyRuleStatus } from './operator/settings/policy-rules.js'
export type {
  DeadLetterRetryResponse,
  DeadLetterSelector,
  DeadLetterSummary,
  QueuedCallSelector,
  QueuedCallSummary
} from './operator/schema/outbox.js'
export type { PolicyChange } from './operator/schema/policy.js'
export {
  configNamePattern,
  configValueLengthMax,
  type ConfigChange,
  type ConfigReport
} from './operator/schema/service-config.js'
export type {
  NetworkOverview,
  OperatorAction,
  RollOut,
  RollOutHistory,
  RollOutPeer,
  SuggestedCommand,
  TimelineStepKind
} from './operator/schema/roll-out.js'
export {
  describeReachability,
  describeVersionProgress,
  describeVersionStateDetail,
  formatTrialCounts,
  untestedVersionText
} from './operator/status/format-status.js'
export type { TimerSelector, TimerSummary } from './operator/schema/timers.js'
export { createTokenSecret, deriveTokenPublicKey } from '@instar/rpc/token'
export type { ControlEvent } from './operator/schema/events.js'
export type {
  CertificateStatus,
  NeededOldVersion,
  NeighbourStatus,
  PeerCounts,
  PeerListPage,
  PeerStatus
} from './operator/schema/status.js'
export type { FaultSummary, GateExplanation, WhyReport } from './operator/schema/why.js'
export { checkPeerAuditLog, loadAuditLogTail } from '@instar/network/store'
export { createFirstPeerIdentity } from './storage/first-peer.js'
export { readGenesisSeed, writeGenesisSeed } from './storage/genesis-seed.js'
export { storeProgramFiles } from './storage/store-program-files.js'
export {
  assertNotRootInUserDirectory,
  bundleFolderOf,
  bundleStoreFolderOf,
  createTemporaryFolder,
  dataPaths,
  isInsideFolder,
  pathExists,
  resolveRealPath,
  resolveTemporaryRoot,
  toPathError
} from '@instar/disk'
export { instarVersion } from '@instar/formats'
export { toJsonText } from '@instar/gateway/control'
export type { PeerCopy } from './backup/copy-peer.js'
export type { ExecOutput } from './operator/control/exec-stream.js'
export type { LogQuery } from './operator/control/log.js'
