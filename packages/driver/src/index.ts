export type { CallPort, Driver, HostCallHeader, Probe, Served, ServiceExit, Visited } from './driver.js'
export { HealthWatch, type OutgoingTally } from './health-watch.js'
export { LoadWatch } from './load-watch.js'
export { askProbe, failedProbe } from './probe.js'
export {
  type SampledRead,
  type ReplayTarget,
  isSuccess,
  parseContent,
  type Answer as ReadAnswer
} from './replay/answer.js'
export { type Baseline } from './replay/differences.js'
export {
  defaultPace,
  excuseExpiredTokens,
  learnBaseline,
  replayReads,
  skippedReplay,
  runPass,
  senderOf,
  withLeftOut
} from './replay/replay.js'
export { RouteTable, toPattern } from './routes.js'
export {
  isVerdict,
  NotTried,
  rehearseOnCopy,
  type StateRehearsal,
  type StateRehearsalProgress,
  type StateRehearsalReport,
  type StateRehearsalResult
} from './state-rehearsal.js'
export { findState, StateTables } from './state-tables.js'
export {
  type StageDetail,
  SwitchClock,
  type SwitchOptions,
  type SwitchResult,
  toDriverError,
  wasKilled
} from './switch.js'
