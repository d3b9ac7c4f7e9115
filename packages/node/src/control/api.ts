/** The exports of `@instar/node/control`, for programs that control a running peer. Importing them does not load the peer itself. */
export { fromBase64, toBase64 } from './base64.js'
export { readControlAccess, type ControlAccess } from './control-access.js'
export type {
  BundleState,
  CallAnswer,
  CallRequest,
  CarriedAnnouncement,
  CertificateAnswer,
  ContractRequest,
  DescribedContract,
  DocumentVerdict,
  Garbage,
  GarbageReport,
  HoldTarget,
  NeighbourHeads,
  PeerQuery,
  RehearsalReport,
  Submission,
  TrustDocuments
} from './control-types.js'
export type { PeerControl } from './peer-control.js'
export { isTimeZone } from '../policy/policy-schema.js'
export type { PolicyRule, ShownRule } from '../policy/shown-policy.js'
export type { QueuedCallTarget, ShownQueuedCall } from './schema/outbox.js'
export type { PolicyChange } from './schema/policy.js'
export {
  configCharactersMax,
  configNamePattern,
  type ConfigChange,
  type ConfigReport
} from './schema/service-config.js'
export type { ShownTimer, TimerTarget } from './schema/timers.js'
export { tokenNamePattern, type NewToken, type ShownToken, type TokenRequest } from './schema/tokens.js'
export type { ControlEvent } from './schema/events.js'
export type {
  CallCounts,
  CertificateStatus,
  HostStatus,
  NeededVersion,
  NeighbourStatus,
  PeerCounts,
  PeerPage,
  PeerStatus,
  TrustStatus,
  VersionStatus
} from './schema/status.js'
export type { FaultReason, GateName, GateReason, VersionReason, Why } from './schema/why.js'
export { auditTail, checkAudit } from '../audit/check-audit.js'
export type { AuditHead } from '../audit/audit-line.js'
export { createFirstIdentity } from '../seed/first-peer.js'
export { readGenesisSeed, writeGenesisSeed, type GenesisSeed, type SeedBundle } from '../seed/genesis-seed.js'
export { storeProgramFiles } from '../seed/store-program-files.js'
export { bundleFolderOf, bundlesFolderOf, stateFolderOf } from '../store/data-paths.js'
export { isThere, toPathError } from '../store/path-errors.js'
export { instarVersion } from '../version.js'
