import type { IncomingHttpHeaders, OutgoingHttpHeaders } from 'node:http2'
import { CallError } from '@instar/formats'
import type { CallOutcome } from '@instar/rpc'
import { extractGrpcStatus, toGrpcTrailers, type GrpcStatus } from '@instar/simulator-runtime/codec'
import { classifyOutgoingCallError } from '@instar/simulator-runtime/peer'
import { findHeaderValue, neverForwardedHeaders } from '../http/headers.js'
import { toProblemResponse, type HttpRejection } from '../http/problem.js'

/** Maps the HTTP status of the peer's own errors to the closest gRPC status. */
const grpcStatusByHttpStatus: Readonly<Record<number, GrpcStatus>> = {
  400: 'INVALID_ARGUMENT',
  401: 'UNAUTHENTICATED',
  403: 'PERMISSION_DENIED',
  404: 'UNIMPLEMENTED',
  405: 'UNIMPLEMENTED',
  409: 'ABORTED',
  410: 'FAILED_PRECONDITION',
  413: 'RESOURCE_EXHAUSTED',
  422: 'FAILED_PRECONDITION',
  429: 'RESOURCE_EXHAUSTED',
  501: 'UNIMPLEMENTED',
  502: 'UNAVAILABLE',
  503: 'UNAVAILABLE',
  504: 'DEADLINE_EXCEEDED'
}

/** Returns the trailers that end a call with an error. A status that the program or a translator has chosen stays as it is. */
export function toErrorTrailers(error: CallError | HttpRejection): OutgoingHttpHeaders {
  const { http, executed = 'no' } = error instanceof CallError ? error.detail : {}
  if (http !== undefined && findHeaderValue(http.headers, 'grpc-status') !== undefined)
    return toGrpcMetadata(http.headers)
  const status = grpcStatusByHttpStatus[toProblemResponse(error).status] ?? 'INTERNAL'
  return { ...toGrpcTrailers(status, error.message), 'instar-code': error.code, 'instar-executed': executed }
}

/** Classifies a program's gRPC status for the error rate of the calling member. Returns undefined if the call does not count. */
export function classifyGrpcStatus(status: GrpcStatus): CallOutcome | undefined {
  // An unavailable, busy or slow receiver is no evidence of a fault in the caller. So these statuses are not counted, just as in calls
  // between classes.
  if (['UNAVAILABLE', 'RESOURCE_EXHAUSTED', 'DEADLINE_EXCEEDED', 'CANCELLED'].includes(status)) return undefined
  if (status === 'INVALID_ARGUMENT') return 'InvalidInput'
  if (status === 'UNIMPLEMENTED') return 'UnknownMethod'
  return status === 'INTERNAL' || status === 'UNKNOWN' ? 'OutOfContract' : 'ok'
}

/** Like {@link classifyGrpcStatus}, for a call that has ended with an error of the peer or the host. */
export function classifyGrpcCallError(error: CallError | HttpRejection): CallOutcome | undefined {
  if (!(error instanceof CallError)) return 'InvalidInput'
  const chosen = findHeaderValue(error.detail.http?.headers ?? [], 'grpc-status')
  return chosen === undefined
    ? classifyOutgoingCallError(error)
    : classifyGrpcStatus(extractGrpcStatus({ 'grpc-status': chosen }))
}

/**
 * Converts the host's list of alternating header names and values to gRPC metadata. The author's code can put any text there, so this drops
 * entries that gRPC does not allow.
 */
export function toGrpcMetadata(list: readonly string[]): OutgoingHttpHeaders {
  const metadata = new Map<string, string>()
  for (let at = 0; at < list.length; at += 2) {
    const [name, value] = [list[at] as string, list[at + 1] as string]
    if (!/^(?!content-)[a-z0-9_.-]+$/.test(name) || !/^[ -~]*$/.test(value) || neverForwardedHeaders.has(name)) continue
    metadata.set(name, metadata.has(name) ? `${metadata.get(name)}, ${value}` : value.trim())
  }
  return Object.fromEntries(metadata)
}

/** Splits the values of a repeated header into an array again. Node joins them with commas, which many gRPC libraries do not expect. */
export function splitRepeatedHeaders(headers: IncomingHttpHeaders, raw: readonly string[]): OutgoingHttpHeaders {
  const separated: OutgoingHttpHeaders = { ...headers }
  for (const [name, joined] of Object.entries(headers)) {
    if (typeof joined !== 'string' || !joined.includes(', ')) continue
    const values = raw.filter((_, at) => at % 2 === 1 && raw[at - 1] === name)
    if (values.length > 1 && values.join(', ') === joined) separated[name] = values
  }
  return separated
}
