export { canLockHosts } from './child/lock-host.js'
export { askProbe, askReady, checkMember } from './health/ask-probe.js'
export { HealthWatch } from './health/health-watch.js'
export { LoadWatch } from './health/load-watch.js'
export { Launcher } from './process/launcher.js'
export { limitsSchema, mergeLimits, type ProgramLimits } from './process/limits.js'
export { whyNotIsolated } from './program/isolation.js'
export { type ProgramLease, ProgramGate } from './program/program-gate.js'
export { ProgramRunner } from './program/program-runner.js'
export { Watchdog } from './program/program-watchdog.js'
export { httpCaller, fromEnvelope, toEnvelope } from './protocol/envelope.js'
export type { HostPort, HostCallHeader } from './protocol/host-port.js'
export type { StageDetail } from './protocol/switch-result.js'
export { type RehearsalResult, rehearse } from './rehearsal/rehearsal.js'
export {
  type StateRehearsalProgress,
  type StateRehearsalResult,
  rehearseState,
  type StateRehearsalReport
} from './rehearsal/rehearse-state.js'
export { fallbackProblems, fallbackReason } from './rehearsal/round-trip.js'
export { defaultHoldLimits, type HoldLimits } from './supervisor/call-queue.js'
export { type Fault, FaultRecord } from './supervisor/fault-record.js'
export { isHostCommand } from './supervisor/host-child.js'
export { FullDiskRecovery } from './supervisor/full-disk-recovery.js'
export { type HostStats, HostManager } from './supervisor/host-manager.js'
export { HostRecord, endOrphans } from './supervisor/host-record.js'
export { StateSize } from './supervisor/state-size.js'
export { StateTables, readStateVersion } from './supervisor/state-tables.js'
