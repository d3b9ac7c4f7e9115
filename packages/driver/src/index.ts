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
export { callProbeMethod, toFailedProbeOutcome } from './probe.js'
export {
  hasSuccessStatus,
  parseResponseBody,
  type ReplayResponse as ReadAnswer,
  type ReplayTarget,
  type SampledRead
} from './replay/response-summary.js'
export { type ReadRequestBaseline } from './replay/differences.js'
export {
  addOmittedRoutesToResult,
  createReadSender,
  createSkippedReplay,
  defaultReplayTiming,
  reclassifyLockOutIfTokensExpired,
  recordReplayBaselines,
  replayReads,
  runReplayPass
} from './replay/replay.js'
export { RouteTable, toRoutePattern } from './routes.js'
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
