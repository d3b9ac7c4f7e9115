// Runs an author's code without access to the network, to keys and to other files.
export { forkConfined } from './fork-confined.js'
export { maskInheritedFileDescriptors } from './file-descriptors.js'
export { lockDown } from './lock-down.js'
export { listModuleLookupPaths } from './packages.js'
export { describeFailureOfConfinedCode, describeForbiddenActions } from './forbidden-actions.js'
export { disableNetworkAccess } from './refuse-network.js'
export { installSourceMappedStackTraces } from './stack-traces.js'
