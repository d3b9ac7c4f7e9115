export type { BridgeMember } from './bridge-commands.js'
export { followLines, HostOutput } from './host-output.js'
export { type ImageRoot, resolveInRoot } from './images/image-root.js'
export { userOf } from './one-user/image-user.js'
export { systemPath } from './executables.js'
export {
  addIdsCommand,
  currentUser,
  enterUserNamespace,
  findIdMaps,
  isSubordinateId,
  missingPackages,
  preparedNamespace
} from './user-namespace.js'
export { type IdMap, idMapLines, idMax, type User } from './id-maps.js'
export { type Command, Launcher } from './launcher.js'
export { limitsSchema, type ProgramLimits } from './limits.js'
export { findIsolationFailure } from './live-mounts.js'
export type { RootLayers } from './holder-arguments.js'
export { findContainerUse } from './mount-table.js'
export type { Namespaces } from './namespaces.js'
export type { DirectPort } from './pasta-arguments.js'
export { describeProcessExit, type ProcessExit } from './process-exit.js'
export { bootId, descendantsOf, killHostAndHelpers, readProc, statFields } from './process-table.js'
export { createRedaction, type Redact } from './redaction.js'
export { RunningCommand } from './running-command.js'
export { findSandbox, type FoundSandbox, sandboxSchema, startService } from './sandbox.js'
export { allPathsOf } from './machine.js'
export { hasAddress, type ServerProcess } from './server-processes.js'
export type { Reach, Sandbox } from './service-command.js'
export { assertSpawned, type ServiceProcess } from './service-process.js'
export { resizeTerminal, withoutErrorMarks, type TerminalSize } from './terminal.js'
