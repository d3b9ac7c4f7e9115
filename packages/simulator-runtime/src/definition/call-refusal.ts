import { httpStatusByGrpcStatus, toGrpcTrailers, type GrpcStatus } from '../contract/grpc.js'

/**
 * Throw this in a simulation object for a call that it cannot serve correctly (R8). The caller gets the error `Disallowed` with the reason,
 * and the call changes nothing.
 */
export class Disallowed extends Error {
  /** The host recognises the class by this field and not by `instanceof`, because each bundle contains its own copy of the class. */
  readonly instar = 'disallowed'

  constructor(readonly reason: string) {
    super(reason)
  }
}

/** Throw this for a failure that the contract allows. The caller gets the error `Failed` with the reason, and the call changes nothing. */
export class Failed extends Error {
  readonly instar = 'failed'

  constructor(readonly reason: string) {
    super(reason)
  }
}

/**
 * A {@link Failed} with an HTTP response. A call to a program's route throws it if the status is not 2xx. Classes and `translate` functions
 * can throw it too: `throw new HttpFailed(404, { error: 'no such note' })`. An HTTP caller gets this status, body and headers.
 */
export class HttpFailed extends Failed {
  /**
   * @param status from 300 to 599
   * @param body a string is sent as it is, and any other value as JSON. Body and headers together are limited to 8 KiB.
   * @param headers names in lower case
   */
  constructor(
    readonly status: number,
    readonly body?: unknown,
    readonly headers: Readonly<Record<string, string | readonly string[] | undefined>> = {}
  ) {
    super(`HTTP status ${status}`)
  }

  /** Makes `instanceof` work for an error from another version's bundle, which has its own copy of this class. */
  static override [Symbol.hasInstance](thrown: unknown): boolean {
    const { instar, status } = (thrown ?? {}) as Partial<HttpFailed>
    return instar === 'failed' && typeof status === 'number'
  }
}

/**
 * A {@link Failed} with a gRPC status. A call to a program's gRPC method throws it if the status is not `OK`. A program's simulation object
 * can throw it too: `throw new GrpcFailed('NOT_FOUND', 'no such article')`. A gRPC caller gets this status, text and metadata.
 */
export class GrpcFailed extends HttpFailed {
  /** @param trailers metadata, with names in lower case */
  constructor(
    readonly code: Exclude<GrpcStatus, 'OK'>,
    readonly details = '',
    trailers: HttpFailed['headers'] = {}
  ) {
    super(httpStatusByGrpcStatus[code], details, { ...toGrpcTrailers(code, details), ...trailers })
    Object.assign(this, { reason: `gRPC status ${code}`, message: `gRPC status ${code}` })
  }

  /** Makes `instanceof` work for an error from another version's bundle, which has its own copy of this class. */
  static override [Symbol.hasInstance](thrown: unknown): boolean {
    return thrown instanceof HttpFailed && 'grpc-status' in thrown.headers
  }
}
