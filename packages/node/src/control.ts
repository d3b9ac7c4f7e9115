/** The exports of `@instar/node/control`, for programs that control a running peer. Importing them does not load the peer itself. */
export { fromBase64, toBase64 } from './operator/schema/base64.js'
export {
  readControlAccess,
  releaseHeader,
  releaseMismatch,
  type ControlAccess
} from './operator/control/control-access.js'
export type {
  BundleCopy,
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
  Submission,
  TrustDocuments,
  WatchedResult,
  WatchQuery
} from './operator/schema/control-types.js'
export type { RehearsalReport } from './engine/state-rehearsals.js'
export type { PeerControl } from './operator/control/peer-control.js'
export { isTimeZone } from './operator/schema/policy-schema.js'
export type { PolicyRule, ShownRule } from './operator/settings/shown-policy.js'
export type {
  DeadLettersRetried,
  DeadLetterTarget,
  QueuedCallTarget,
  ShownDeadLetter,
  ShownQueuedCall
} from './operator/schema/outbox.js'
export type { PolicyChange } from './operator/schema/policy.js'
export {
  configCharactersMax,
  configNamePattern,
  type ConfigChange,
  type ConfigReport
} from './operator/schema/service-config.js'
export type {
  OperatorAction,
  Overview,
  RollOut,
  RollOutHistory,
  RollOutPeer,
  StepKind,
  SuggestedCommand
} from './operator/schema/roll-out.js'
export { detailOf, reachWords, trialSummary, untestedWords, versionWords } from './operator/status/status-words.js'
export type { ShownTimer, TimerTarget } from './operator/schema/timers.js'
export { createTokenSecret, tokenKeyOf } from '@instar/rpc/token'
export type { ControlEvent } from './operator/schema/events.js'
export type {
  CertificateStatus,
  NeededVersion,
  NeighbourStatus,
  PeerCounts,
  PeerPage,
  PeerStatus
} from './operator/schema/status.js'
export type { FaultReason, GateReason, Why } from './operator/schema/why.js'
export { auditTail, checkAudit } from '@instar/network/store'
export { createFirstIdentity } from './storage/first-peer.js'
export { readGenesisSeed, writeGenesisSeed } from './storage/genesis-seed.js'
export { storeProgramFiles } from './storage/store-program-files.js'
export {
  assertNotRootIn,
  bundleFolderOf,
  bundlesFolderOf,
  dataPaths,
  isInside,
  isThere,
  toPathError
} from '@instar/disk'
export { instarVersion } from '@instar/core'
export { toJsonText } from '@instar/gateway/control'
export type { PeerCopy } from './backup/copy-peer.js'
export type { ExecOutput } from './operator/control/exec-stream.js'
export type { LogQuery } from './operator/control/log.js'
