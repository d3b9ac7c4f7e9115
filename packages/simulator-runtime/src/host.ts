// The engine that runs an author's code. Only a host's own process imports this entry point.
export { isUnawaitedCallError } from './call/pending-flow-calls.js'
export { HostRuntime } from './host-runtime.js'
export { TransformRehearsal } from './rehearse/transform-rehearsal.js'
export { exceptionChannel } from './code/call-errors.js'
export { trackClockReads } from './watch/clock-reads.js'
