// The functions and types that both ends of a call use.
export {
  callWithCodec,
  commitStatusMethodName,
  encodeCallArguments,
  isBuiltInMethod,
  openSession,
  openSessionMethodName,
  otherHeadersReason,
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
  frameGrpcMessage,
  grpcFrameHeaderBytes,
  grpcHealthPath,
  grpcTrailerPrefix,
  loadHttp2Module,
  parseGrpcTimeout,
  readGrpcMessage,
  toGrpcTimeout
} from './grpc-wire.js'
