export {
  createTestObject,
  type TestCall,
  type TestMember,
  type TestObject,
  type TestObjectInit
} from './test-object.js'
