export {
  createTestObject,
  type TestCall,
  type TestMember,
  type TestObject,
  type TestObjectInit
} from './test-object.js'
export { createTestNetwork, type NodeCall, type TestNetwork, type TestNetworkInit } from './test-network.js'
export type { TestNodeInit } from './test-node.js'
export type { DeadLetter, DeadLetterCause } from '../outbox/dead-letter.js'
export { TestBrowser } from './test-browser.js'
