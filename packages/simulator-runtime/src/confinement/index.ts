// Runs an author's code without access to the network, to keys and to other files.
export { forkConfined } from './fork-confined.js'
export { maskInheritedFileDescriptors } from './file-descriptors.js'
export { lockDown } from './lock-down.js'
export { listModuleLookupPaths } from './packages.js'
export { describeConfinedFailure, describeForbiddenActions } from './forbidden-actions.js'
export { disableNetworkAccess } from './refuse-network.js'
export { installSourceMappedTraces } from './stack-traces.js'
