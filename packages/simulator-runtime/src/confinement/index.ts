// Runs an author's code without access to the network, to keys and to other files.
export { forkConfined } from './fork-confined.js'
export { hideDescriptors } from './descriptors.js'
export { lockDown } from './lock-down.js'
export { dependenciesAbove } from './packages.js'
export { describeAttempts, describeFailure } from './attempt.js'
export { refuseNetwork } from './refuse-network.js'
export { traceSources } from './stack-traces.js'
