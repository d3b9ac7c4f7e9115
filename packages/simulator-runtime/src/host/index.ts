export type {
  BuildProgress,
  CallRequest,
  FacadeDescription,
  HostRuntimeInit,
  OutboxStats,
  OutgoingCall,
  SimulationFailed,
  StateProgress,
  TakenOver
} from './host-types.js'
export { HostRuntime } from './host-runtime.js'
export type { CopiedState, CopyProgress } from './rehearse/copy-state.js'
export { TransformRehearsal, type RehearsalRun, type TransformRehearsalInit } from './rehearse/transform-rehearsal.js'
export type { QueuedCall, QueuedCallQuery, QueuedCallSelection } from './outbox/queued-call.js'
export { anyRevision } from './timers/timer.js'
export type { DueTimers, TimerControl, TimerInfo, TimerSelection } from './timers/timers.js'
export { rest, restFactor } from './build/rest.js'
export { damagedState, stateError, unbuildable } from './open/database.js'
export { readManifest } from './open/level-log/current.js'
export { TableVerifier } from './open/level-table/table-verifier.js'
export { syncOlderLogs } from './state/sync-older-logs.js'
export { openVerified } from './open/open-verified.js'
export { readStateMeta } from './open/read-state-meta.js'
export { restoreState } from './open/restore-state.js'
export type { HttpExchange } from './call/http-answer.js'
export { adoptDirectory } from './directory/adopted.js'
export {
  discardSnapshot,
  isOccupant,
  occupy,
  prepareSnapshot,
  takeSnapshot,
  takesSnapshot
} from './directory/data-folder.js'
export { dataFolderOf, removeDirectory, syncDirectory } from './directory/directories.js'
export type { ProgramControl, ProgramRequest } from './program/program-request.js'
export { listSetAside } from './open/set-aside.js'
