// The functions and types that both ends of a call use.
export {
  committedMethod,
  encodeArguments,
  isBuiltInMethod,
  openSessionMethod,
  outboxArguments,
  parseSessionName,
  callWithValues,
  openSession
} from './value-call.js'
export { createClientStub, watchWithValues, type StubTransport } from './client-stub.js'
export { decodeValue, encodeValue, InvalidInput, messageBytesMax } from './codec.js'
export {
  contractMethod,
  parseServedContract,
  type JsonSchema,
  type MethodSchemas,
  type ServedContract,
  type ServedMethod
} from './served-contract.js'
export { fromHttpRequest, parameterNames, pathPattern, toHttpRequest } from '../contract/route-url.js'
export { httpStatusOfGrpc, toGrpcTrailers, type GrpcStatus } from '../contract/grpc.js'
export {
  grpcHealthPath,
  grpcPrefixBytes,
  grpcStatusOf,
  grpcTrailerMark,
  nodeHttp2,
  parseGrpcTimeout,
  readGrpcMessage,
  toGrpcBody,
  toGrpcTimeout
} from './grpc-wire.js'
