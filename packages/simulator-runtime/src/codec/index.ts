// The functions and types that both ends of a call use.
export {
  callWithCodec,
  commitCheckMethodName,
  encodeCallArguments,
  isBuiltInMethod,
  openSession,
  openSessionMethodName,
  outboxSessionArguments,
  parseSessionName
} from './value-call.js'
export { createClientStub, watchWithCodec, type StubTransport } from './client-stub.js'
export { callPayloadBytesMax, decodeValue, encodeValue, InvalidInput } from './codec.js'
export {
  contractMethodName,
  parseServedContract,
  type JsonSchemaDocument,
  type MethodSchemas,
  type ServedContract,
  type ServedMethod
} from './served-contract.js'
export {
  buildRoutePathPattern,
  httpRequestToRouteArgument,
  listPathParameters,
  routeArgumentToHttpRequest
} from '../contract/route-url.js'
export { httpStatusByGrpcStatus, toGrpcTrailers, type GrpcStatus } from '../contract/grpc.js'
export {
  extractGrpcStatus,
  grpcHealthPath,
  grpcPrefixBytes,
  grpcTrailerPrefix,
  loadHttp2Module,
  parseGrpcTimeout,
  readGrpcMessage,
  toGrpcBody,
  toGrpcTimeout
} from './grpc-wire.js'
