export { checkProgram } from './processes/ask-checks.js'
export { ContainerFiles } from './files/containers.js'
export { isShifted, moveOwnersToList, shiftOwners } from './files/owners.js'
export type { Exec, ExecRequest } from './exec.js'
export { flawOfMount, ownMountsOf, ownVariablesOf, processNamedBy } from './launch/own-settings.js'
export { ProcessHistory } from './launch/process-history.js'
export { DatabaseWatch } from './network/database-watch.js'
export { choicesFor, endpointBoundBy } from './network/endpoint-binding.js'
export { extendedAttributesOf, loadNativeCode, setExtendedAttributes, setOwner } from './files/attributes.js'
export {
  bindingFileOf,
  boundFolders,
  claimName,
  dataFolderOf,
  findBinding,
  snapshotsName,
  storeOf
} from './files/binding.js'
export { DirectoryCopy } from './files/copy-directory.js'
export { isClosed, syncTree } from './files/directories.js'
export { FolderVolumes } from './files/folder-volumes.js'
export { assertNotMixed, dataFolderProblem, findStamp, identityOf, isStampCurrent, writeStamp } from './files/stamp.js'
export { adoptDirectory, assertUnused } from './files/adopted.js'
export {
  assertReplaceable,
  type BackedUpFolder,
  beginStateBackup,
  emptyAdoptedFolder,
  fillDataFolder
} from './files/state-backup.js'
export { isWhiteout, makeWhiteout } from './files/roots.js'
export { assertParts } from './files/state-parts.js'
export { membersFileName, type MemberSource, type ProgramMember } from './network/member-view.js'
export { type BoundEndpoint, hasPrivateNetwork, hasSecondPorts, Ports, whyNotFree } from './network/ports.js'
export { createLiveEnvironment, type ProgramOutput } from './launch/environment.js'
export { ProgramDriver, type ProgramDriverInit } from './program-driver.js'
export { ProgramGate, type ProgramLease } from './network/program-gate.js'
export { ProgramRunner } from './processes/program-runner.js'
export { Watchdog } from './processes/program-watchdog.js'
export { fallbackProblems, fallbackReason } from './rehearsal/round-trip.js'
