export { followLines, HostOutput } from './host-output.js'
export { type ImageRoot, resolveInRoot } from './images/image-root.js'
export { userOf } from './one-user/image-user.js'
export { systemPath } from './executables.js'
export {
  addIdsCommand,
  currentUser,
  enterUserNamespace,
  findIdMaps,
  type IdMap,
  idMapLines,
  idMax,
  isSubordinateId,
  missingPackages,
  preparedNamespace,
  type User
} from './user-namespace.js'
export { type Command, Launcher } from './launcher.js'
export { limitsSchema, type ProgramLimits } from './limits.js'
export type { Namespaces, RootLayers } from './namespaces.js'
export type { DirectPort } from './pasta.js'
export { describeProcessExit, type ProcessExit } from './process-exit.js'
export { descendantsOf, killHostAndHelpers, readProc, statFields } from './process-table.js'
export { createRedaction, type Redact } from './redaction.js'
export { RunningCommand } from './running-command.js'
export { findSandbox, type FoundSandbox, type Reach, type Sandbox, sandboxSchema, startService } from './sandbox.js'
export { allPathsOf } from './sandbox-view.js'
export { assertSpawned, type ServiceProcess } from './service-process.js'
export { resizeTerminal, withoutErrorMarks, type TerminalSize } from './terminal.js'
