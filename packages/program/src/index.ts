export { runProgramCheck } from './processes/program-checks.js'
export { ContainerFileOwnership } from './files/containers.js'
export { hasShiftedOwnerIds, recordAndResetFileOwners, shiftOwnerIds } from './files/owners.js'
export type { ExecRequest, RunningExec } from './exec.js'
export {
  collectOperatorVariables,
  extractProcessName,
  listOperatorMounts,
  validateOperatorMount
} from './launch/operator-settings.js'
export { ProcessHistory } from './launch/process-history.js'
export { DatabaseHealthChecker } from './network/database-watch.js'
export { extractEndpointName, resolveEndpointSettings } from './network/endpoint-binding.js'
export { loadExtendedAttributes, preloadXattrAddon, setExtendedAttributes, setOwner } from './files/attributes.js'
export {
  bindingFileOf,
  claimFileName,
  dataFolderOf,
  findFolderBinding,
  listBoundFolders,
  snapshotsFolderName,
  snapshotStoreOf
} from './files/binding.js'
export { DirectoryCopy } from './files/copy-directory.js'
export { isFolderUnreadable, syncChangedEntries } from './files/directories.js'
export { FolderVolumes } from './files/folder-volumes.js'
export {
  assertNotOverwrittenByOlderCopy,
  computeFolderIdentity,
  findDataFolderProblem,
  findStamp,
  isStampCurrent,
  writeStamp
} from './files/stamp.js'
export { adoptDirectory, assertFolderUnused } from './files/adopted.js'
export {
  assertStateReplaceable,
  type BackedUpFolder,
  beginStateBackup,
  emptyAdoptedFolder,
  restoreDataFolder
} from './files/state-backup.js'
export { isWhiteout, makeWhiteout } from './files/roots.js'
export { assertStateComplete } from './files/state-parts.js'
export { type MemberListProvider, membersFileName, type ProgramMember } from './network/member-view.js'
export {
  type BoundEndpoint,
  findBindError,
  hasPrivateNetwork,
  PortAllocator,
  usesSecondaryPorts
} from './network/ports.js'
export { createLiveEnvironment, type ProgramFailureOutput } from './launch/environment.js'
export { ProgramDriver, type ProgramDriverInit } from './program-driver.js'
export { ProgramGate, type ProgramLease } from './network/program-gate.js'
export { ProgramRunner } from './processes/program-runner.js'
export { ProgramWatchdog } from './processes/program-watchdog.js'
export { explainRollbackFallback, listRollbackFallbackWarnings } from './rehearsal/round-trip.js'
