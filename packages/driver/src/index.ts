export type { CallPort, Driver, HostCallHeader, IsolatedHost, ProbeEffect, ServedPlan, ServiceExit } from './driver.js'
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
export { type ReadBaseline } from './replay/differences.js'
export {
  addLeftOutRoutes,
  createReadSender,
  createSkippedReplay,
  defaultReplayTiming,
  reclassifyExpiredTokens,
  recordReplayBaselines,
  replayReads,
  runReplayPass
} from './replay/replay.js'
export { RouteTable, toRoutePattern } from './routes.js'
export {
  isUpgradeAtFault,
  RehearsalNotRunError,
  rehearseOnCopy,
  type StateRehearsalProgress,
  type StateRehearsalReport,
  type StateRehearsalRequest,
  type StateRehearsalResult
} from './state-rehearsal.js'
export { loadStateVersion, StateTableChecker } from './state-tables.js'
export {
  isKilledProcessError,
  type SwitchOptions,
  type SwitchResult,
  type SwitchStageDetail,
  SwitchStageTimer,
  toDriverError
} from './switch.js'
