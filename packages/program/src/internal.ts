/** The exports of `@instar/program/internal`, for the `instar` command and for tests. They can change in any release. */
export { preloadXattrAddon } from './files/attributes.js'
export { FolderVolumes } from './files/folder-volumes.js'
export { hasShiftedOwnerIds, shiftOwnerIds } from './files/owners.js'
export { createLiveEnvironment } from './launch/environment.js'
export { PortAllocator } from './network/ports.js'
export { ProgramRunner } from './processes/program-runner.js'
export { ProgramDriver } from './program-driver.js'
