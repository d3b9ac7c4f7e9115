export type {
  BuildProgress,
  CallRequest,
  EncodedAnswer,
  EndedCall,
  FacadeDescription,
  HostRuntimeInit,
  OutboxStats,
  OutgoingCall,
  SimulationFailed,
  StalledCall,
  StateProgress,
  TakenOver,
  HttpExchange
} from './host-types.js'
export { isErrorOfIgnoredCall } from './call/open-calls.js'
export { encodeMembers, type ListedMember } from './members.js'
export { HostRuntime, type CopyOptions } from './host-runtime.js'
export type { CopiedState, CopyProgress, SampleLimits } from './rehearse/copy-state.js'
export type { ReplayedEntries } from './rehearse/replay-entries.js'
export { TransformRehearsal, type RehearsalRun, type TransformRehearsalInit } from './rehearse/transform-rehearsal.js'
export type { QueuedCall, QueuedCallQuery, QueuedCallSelection } from './outbox/queued-call.js'
export { anyRevision, membersTimerName, timerLimits } from './timers/timer.js'
export type { DueTimers, TimerControl, TimerInfo, TimerSelection } from './timers/timers.js'
export type { DeadLetter } from './outbox/dead-letter.js'
export type {
  DeadLetterRetry,
  DeadLetterSelection,
  DeadLetterStats,
  RetriedLetters
} from './outbox/dead-letter-queue.js'
export { markRestoredCalls } from './outbox/restored-calls.js'
export { configOfProgram, Configs } from './code/configs.js'
export { countedOutcome, exceptions } from './code/failures.js'
export { failedAt } from './code/load-code.js'
export { changesOf, type StateChange } from './open/changes.js'
export { withCopyFor } from './open/kept-states.js'
export {
  firstRecord,
  readRecord,
  settleRecord,
  withoutOtherStates,
  writeRecord,
  type RecordInit
} from './open/record.js'
export { restoreState } from './open/restore-state.js'
export { rollbackTestFailed } from './rehearse/run-back.js'
export { damagedState, machineFaultIn, openDatabase, stateError, unbuildable } from './state/database.js'
export { markDirectory, readStateMeta, type StoredMeta } from './state/meta.js'
export { Pace, restFactor } from './state/pace.js'
export {
  dueToSetAside,
  listSetAside,
  makeAsidePath,
  markUnique,
  setAside,
  unmarkUnique,
  type SetAside
} from './state/set-aside.js'
export { oldStates } from './state/size-of-state.js'
export { spacesOf } from './state/spaces.js'
export { askGrpcHealth, callUnary, sessionMegabytesMax, startGrpcSession } from './call/grpc-client.js'
export { beginNewHistory } from './watch/history.js'
export type { WatchedRun } from './watch/watched-queries.js'
