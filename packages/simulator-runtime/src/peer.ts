// The part of the runtime that the peer's process needs: the state's record, other stored data, and the types of a host's messages.
// This entry point must not load the engine, which `host.ts` exports.
export type {
  CompletedOutgoingCall,
  ConversionStatus,
  EncodedCallResult,
  FacadeDescription,
  HostRuntimeInit,
  HostStartupProgress,
  HttpExchange,
  InPlaceSwitchResult,
  NextHost,
  OutboxStats,
  OutgoingCall,
  SimulationObjectFailure,
  StalledOutboxCall,
  TwinBuildProgress
} from './host-types.js'
export { encodeNetworkMembers, type MemberWithGroups } from './members.js'
export type { EntryReplayResult, StateSampleLimits } from './rehearse/replay-entries.js'
export type { TransformRehearsalResult } from './rehearse/transform-rehearsal.js'
export type { QueuedCall, QueuedCallListOptions, QueuedCallSelection } from './outbox/queued-call.js'
export { membersChangedTimerName, runningRevisionPlaceholder, timerLimits } from './timers/timer.js'
export type { DueTimers, TimerControl, TimerInfo, TimerSelection } from './timers/timers.js'
export type { DeadLetter } from './outbox/dead-letter.js'
export type {
  DeadLetterRetryRequest,
  DeadLetterRetryResult,
  DeadLetterSelection,
  DeadLetterStats
} from './outbox/dead-letter-queue.js'
export { markRestoredCallsAsPossiblyDelivered } from './outbox/restored-calls.js'
export { collectProgramConfigValidators, ConfigResolver } from './code/config-resolver.js'
export { classifyOutgoingCallError } from './code/call-errors.js'
export { addFailedVersionToError } from './code/upgrade-errors.js'
export { planStateVersionChanges, type StateVersionChange } from './record/changes.js'
export { selectRetainedStateAsRollbackTarget } from './record/retained-states.js'
export {
  createInitialMetaRecord,
  pickMetaOfCurrentState,
  prepareMetaRecordForServing,
  readValidatedMetaRecord,
  writeMetaRecord,
  type HostDatabaseContext
} from './record/meta-record.js'
export { restoreRetainedState } from './record/restore-state.js'
export { toRollbackRehearsalError } from './code/upgrade-errors.js'
export {
  createDamagedStateFileError,
  findDiskOrSystemError,
  openStateDatabase,
  toStateBuildError,
  toStateDatabaseError
} from './state/database.js'
export { readStateMeta, type StoredMetaRecord, writeStateMarkerFile } from './state/meta.js'
export { BackgroundThrottle, pauseToWorkRatioMax } from './state/background-throttle.js'
export {
  clearUniqueWritesMark,
  exportStateForOperator,
  listSetAsideData,
  listStatesToSetAside,
  markStatesWithUniqueWrites,
  prepareStateExportPath,
  type SetAsideData
} from './state/set-aside.js'
export { checkpointsFolderName } from './state/checkpoints.js'
export { listOldStatesWithSizes } from './state/state-sizes.js'
export { collectReferencedKeySpaces } from './state/key-spaces.js'
export { callGrpcUnary, http2SessionMegabytesMax, requestGrpcHealth, startGrpcSession } from './codec/grpc-client.js'
export { resetSubscriptionHistory } from './watch/history-ids.js'
export type { PreservedResult } from './rehearse/preserved-results.js'
export type { WatchedQueryResult } from './watch/watched-queries.js'
