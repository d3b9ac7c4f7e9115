import type { StandardSchemaV1 } from '@standard-schema/spec'
import type { Contract, Method, MethodKind } from './contract.js'
import type { GrpcDefinition } from './grpc-definition.js'

export type * from './grpc-definition.js'

/** The equivalent HTTP status for each gRPC status. The position of a name in this object is its gRPC status code. */
export const httpStatusByGrpcStatus = {
  OK: 200,
  CANCELLED: 499,
  UNKNOWN: 500,
  INVALID_ARGUMENT: 400,
  DEADLINE_EXCEEDED: 504,
  NOT_FOUND: 404,
  ALREADY_EXISTS: 409,
  PERMISSION_DENIED: 403,
  RESOURCE_EXHAUSTED: 429,
  FAILED_PRECONDITION: 400,
  ABORTED: 409,
  OUT_OF_RANGE: 400,
  UNIMPLEMENTED: 501,
  INTERNAL: 500,
  UNAVAILABLE: 503,
  DATA_LOSS: 500,
  UNAUTHENTICATED: 401
} as const

/** The name of a status of gRPC, such as `NOT_FOUND`. */
export type GrpcStatus = keyof typeof httpStatusByGrpcStatus

/** Returns the trailers that end a gRPC call with this status. */
export function toGrpcTrailers(status: GrpcStatus, message: string): Record<'grpc-status' | 'grpc-message', string> {
  return {
    'grpc-status': `${Object.keys(httpStatusByGrpcStatus).indexOf(status)}`,
    'grpc-message': message
      .slice(0, 600)
      .trim()
      .toWellFormed()
      .replace(/[^ -$&-~]+/g, encodeURIComponent)
  }
}

/** A method of a gRPC service. Its only argument is the request, and a field that is left out has its default value. */
export type GrpcMethod<Kind extends MethodKind, Request, Response> = Method<
  Kind,
  StandardSchemaV1<[Partial<Request>], [Request]>,
  StandardSchemaV1<Response>
> & { readonly grpc: GrpcDefinition }

/** Whether a method streams in at least one direction. */
export function isGrpcStream({ grpc }: Pick<Method, 'grpc'>): boolean {
  return grpc !== undefined && (grpc.request.isStream || grpc.response.isStream)
}

/** Finds the gRPC method with the same service and method name in another contract. Returns its name in that contract, and its definition. */
export function findMatchingGrpcMethod(
  { methods }: Contract,
  { grpc, http }: Method
): readonly [string, Method] | undefined {
  return grpc && Object.entries(methods).find(([, each]) => each.grpc !== undefined && each.http?.path === http?.path)
}

/**
 * Whether a method of a simulation class only forwards its gRPC call unchanged. The peer can then pipe the call to the program, which also
 * works for a stream.
 */
export function isGrpcPassThrough(run: unknown): boolean {
  return typeof run === 'function' && 'isPassing' in run
}
