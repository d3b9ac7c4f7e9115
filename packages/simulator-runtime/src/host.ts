export type {
  BuildProgress,
  CallRequest,
  EndedCall,
  FacadeDescription,
  HostRuntimeInit,
  OutboxStats,
  OutgoingCall,
  SimulationFailed,
  StateProgress,
  TakenOver,
  HttpExchange,
  ProgramControl,
  ProgramRequest
} from './host-types.js'
export { isErrorOfIgnoredCall } from './call/open-calls.js'
export { encodeMembers, type ListedMember } from './members.js'
export { HostRuntime } from './host-runtime.js'
export { suspendMsMax, type CopiedState, type CopyProgress } from './rehearse/copy-state.js'
export { TransformRehearsal, type RehearsalRun, type TransformRehearsalInit } from './rehearse/transform-rehearsal.js'
export type { QueuedCall, QueuedCallQuery, QueuedCallSelection } from './outbox/queued-call.js'
export { anyRevision, timerLimits } from './timers/timer.js'
export type { DueTimers, TimerControl, TimerInfo, TimerSelection } from './timers/timers.js'
export { rest, restFactor } from './state/rest.js'
export { damagedState, stateError, unbuildable } from './state/database.js'
export { readStateMeta } from './state/meta.js'
export { restoreState } from './open/restore-state.js'
export { adoptDirectory } from './open/adopted.js'
export {
  discardSnapshot,
  isOccupant,
  occupy,
  prepareSnapshot,
  sizeOfData,
  takeSnapshot,
  takesSnapshot
} from './directory/data-folder.js'
export {
  assertNotMixed,
  dataFolderProblem,
  findStamp,
  identityOf,
  isStampCurrent,
  writeStamp
} from './directory/stamp.js'
export { claimName, directoryOf, findDirectory, syncTree } from './directory/directories.js'
export { listSetAside } from './state/set-aside.js'
export { extendedAttributesOf, setExtendedAttributes } from './directory/attributes.js'
export { FolderVolumes, type VolumeMount } from './open/folder-volumes.js'
export { DirectoryCopy } from './directory/copy-directory.js'
export {
  assertReplaceable,
  beginStateBackup,
  emptyAdoptedFolder,
  fillDataFolder,
  unsentCalls,
  type BackedUpFolder
} from './open/state-backup.js'
export { exceptions } from './code/failures.js'
export { bindingFileOf, boundFolders, dataFolderOf, findBinding, snapshotsName, storeOf } from './directory/binding.js'
