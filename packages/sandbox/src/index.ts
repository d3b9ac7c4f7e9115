export type { BridgeMember } from './bridge-commands.js'
export { forEachStreamLine, HostOutput } from './host-output.js'
export { type ImageRoot, resolvePathInRoot } from './images/image-root.js'
export { resolveImageUser } from './one-user/image-user.js'
export { systemPath } from './executables.js'
export {
  buildAddSubordinateIdsCommand,
  currentUser,
  findUidAndGidMaps,
  isSubordinateId,
  listMissingContainerPackages,
  preparedUserNamespacePath,
  prepareUserNamespaceCommandPrefix
} from './user-namespace.js'
export { containerIdMax, formatIdMap, type IdMap } from './id-maps.js'
export { type LaunchCommand, Launcher, type LauncherInit } from './launcher.js'
export { cgroupLimitsSchema } from './limits.js'
export { extractIsolationFailureMessage } from './live-mounts.js'
export type { OverlayLayers } from './holder-arguments.js'
export { startCpuMeter } from './cpu-times.js'
export { findContainerMountConflict } from './mount-table.js'
export type { SharedNamespaces } from './namespaces.js'
export type { ForwardedPort } from './pasta-arguments.js'
export { describeProcessExit, type ProcessExit } from './process-exit.js'
export {
  findOpenFileInside,
  findProcessEntry,
  hasProcFileSystem,
  isListeningAtAllAddresses,
  killHostAndHelpers,
  listChildPids,
  listDescendantPids,
  readBootId,
  readCommandLine,
  readProc
} from './process-table.js'
export { createRedactor, type Redactor } from './redaction.js'
export { RunningCommand } from './running-command.js'
export { detectSandbox, type SandboxAvailability, sandboxSchema, startServiceProcess } from './sandbox.js'
export { listPathAliases } from './machine.js'
export { isServerListening, type ServerProcess } from './server-processes.js'
export type { SandboxAccess, SandboxConfig } from './service-command.js'
export { assertSpawned, type ServiceProcess } from './service-process.js'
export { resizeTerminal, stripCrunErrorFormatting, type TerminalSize } from './terminal.js'
