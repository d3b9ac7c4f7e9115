export type {
  Driver,
  HostCallHeader,
  IsolatedHost,
  ProbeEffect,
  ServedHostPlan,
  ServiceCallTarget,
  ServiceExit
} from './driver.js'
export { CallHealthMonitor, type OutgoingCallCounts } from './health-monitor.js'
export { CallRateMonitor } from './load-monitor.js'
export {
  type BoundEndpoint,
  extractEndpointName,
  findBindError,
  hasPrivateNetwork,
  type HostAndPort,
  type ProcessImageFields,
  type ProgramImageFields,
  type ProgramNetworkFields,
  resolveEndpointSettings,
  usesSecondaryPorts
} from './plugin/endpoints.js'
export { type MemberListProvider, membersFileName, type ProgramMember } from './plugin/members.js'
export { extractProcessName, listOperatorMounts, type OperatorMount } from './plugin/mounts.js'
export type {
  BackedUpFiles,
  BackedUpFolder,
  DriverContext,
  DriverModule,
  DriverPlugin,
  ExecRequest,
  FileAttributeAccess,
  FileReplacement,
  FolderAdoption,
  MessageCount,
  ModuleHost,
  PeerPaths,
  PluggedDriver,
  ProgramFailureOutput,
  RunningExec,
  RunWithIsolatedHost,
  ServiceBackup,
  ServiceFiles
} from './plugin/plugin.js'
export { type GateRequestScope, ProgramGate, type ProgramLease } from './plugin/program-gate.js'
export { callProbeMethod, toFailedProbeOutcome } from './probe.js'
export {
  hasSuccessStatus,
  parseResponseBody,
  type ReplayResponse as ReadAnswer,
  type ReplayTarget,
  type SampledRead
} from './replay/response-summary.js'
export { type ReadRequestBaseline } from './replay/differences.js'
export { addExposedRoutesToResult, recordRefusals, type Refusals, type StrangerRead } from './replay/refusals.js'
export {
  addOmittedRoutesToResult,
  createReadSender,
  defaultReplayTiming,
  reclassifyLockOutIfTokensExpired,
  recordReplayBaselines,
  replayReads,
  type ReplayTiming,
  runReplayPass
} from './replay/replay.js'
export { RouteTable, toRoutePattern } from './routes.js'
export { copyStateDatabases } from './state-backup.js'
export {
  isUpgradeAtFault,
  RehearsalNotRunError,
  rehearseInScratchFolder,
  type StateRehearsalProgress,
  type StateRehearsalReport,
  type StateRehearsalRequest,
  type StateRehearsalResult
} from './state-rehearsal.js'
export { listConversionModules, loadStateVersion, StateTableChecker } from './state-tables.js'
export {
  isKilledProcessError,
  type SwitchOptions,
  type SwitchResult,
  type SwitchStageDetail,
  SwitchStageTimer,
  toDriverError
} from './switch.js'
