import { channel } from 'node:diagnostics_channel'
import {
  CallError,
  type CallErrorCode,
  type HttpErrorResponse,
  isHttpErrorResponse,
  messageOf,
  omitUndefined
} from '@instar/formats'
import type { FacadeCode } from './facade.js'
import { HttpFailed } from '../definition/call-refusal.js'

/**
 * A diagnostics channel for the unexpected errors of the author's code, exactly as thrown. The host logs their stack traces, which callers
 * never get.
 */
export const exceptionChannel = channel('instar:exception')

/** Thrown when the author's code uses `ctx` or a part of it after the request has ended. */
export class RequestOver extends Error {
  override readonly name = 'RequestOver'
}

/**
 * Converts an error from the author's code into a CallError. An error that the contract does not allow becomes `OutOfContract`. The
 * version's health check counts `OutOfContract` as a failure, but does not count deliberate refusals such as `Failed` (§15). Error classes
 * are recognised by their fields rather than by `instanceof`, because each bundle has its own copy of these classes.
 */
export function authorErrorToCallError(thrown: unknown, facade: FacadeCode, method: string): CallError {
  if (isCallError(thrown)) {
    if (countsAsHealthFailure(thrown)) exceptionChannel.publish(thrown)
    return thrown
  }
  const kind = tryReadField(thrown, 'instar')
  const reason = reasonOf(thrown)
  if (kind === 'disallowed') return createDisallowedError(facade, method, reason)
  if (kind === 'failed')
    return new CallError('Failed', {
      message: `${formatFacadeName(facade)}, ${method}: ${reason}`,
      reason,
      ...omitUndefined({ http: extractHttpResponse(thrown) })
    })
  exceptionChannel.publish(thrown)
  const orDelegate = facade.role === 'object' || facade.model === 'twin' ? '' : ', or a version that it called,'
  return new CallError('OutOfContract', {
    message: `${formatFacadeName(facade)}${orDelegate} threw in ${method}: ${messageOf(thrown)}`
  })
}

export function createDisallowedError(facade: FacadeCode, method: string, reason: string): CallError {
  return new CallError('Disallowed', {
    message: `${formatFacadeName(facade)} disallows this call of ${method}: ${reason}`,
    reason
  })
}

export function createOutOfContractError(facade: FacadeCode, method: string, what: string): CallError {
  return new CallError('OutOfContract', { message: `${formatFacadeName(facade)}, ${method}: ${what}` })
}

export function createUpgradingError(message: string, executed: 'no' | 'unknown' = 'no'): CallError {
  return new CallError('Upgrading', { message, executed, retryAfterMs: 100 })
}

export function createDeadlineExceededError(message: string, executed: 'no' | 'unknown'): CallError {
  return new CallError('DeadlineExceeded', { message, executed })
}

/** Returns the error for a call that was refused because this peer is overloaded. A retry may succeed soon. */
export function createBusyError(message: string): CallError {
  return new CallError('Busy', { message, retryAfterMs: 50 })
}

/** Whether the author's code has thrown `Failed` or a subclass of it, which the contract allows. */
export function isDeliberateFailure(thrown: unknown): boolean {
  return tryReadField(thrown, 'instar') === 'failed'
}

/** Returns whether an error counts as a failure in the version's health check. */
export function countsAsHealthFailure(error: CallError): boolean {
  return error.code === 'OutOfContract' || error.code === 'OutgoingCallInCommand'
}

/**
 * Decides how the error of an outgoing call is recorded in the calling version's health statistics (§15). Returns `ok` for a success, an
 * error code for a failure, or undefined if the call is not recorded.
 */
export function classifyOutgoingCallError(thrown: unknown): 'ok' | CallErrorCode | undefined {
  if (!isCallError(thrown)) return undefined
  const { code, detail } = thrown
  // Count status 500 as a failure, because a program reports an unexpected exception with that status.
  if (code === 'Failed') return detail.http?.status === 500 ? 'OutOfContract' : 'ok'
  // Count `MethodBanned` too, because it means that an earlier call from this peer crashed the receiver's host process. Ignoring the error
  // would hide those crashes.
  return countsAsHealthFailure(thrown) || ['InvalidInput', 'UnknownMethod', 'MethodBanned'].includes(code)
    ? code
    : undefined
}

function reasonOf(thrown: unknown): string {
  const reason = tryReadField(thrown, 'reason')
  return typeof reason === 'string' ? reason.slice(0, 500) : messageOf(thrown)
}

/** Reads a field of a value that the author's code has thrown. Even reading the field can throw. */
function tryReadField(thrown: unknown, field: string): unknown {
  if (typeof thrown !== 'object' || thrown === null) return undefined
  try {
    return (thrown as Record<string, unknown>)[field]
  } catch {
    return undefined
  }
}

/** Returns whether a thrown value is a CallError. Inspecting a value from the author's code can itself throw; the result is then false. */
export function isCallError(thrown: unknown): thrown is CallError {
  try {
    return thrown instanceof CallError
  } catch {
    return false
  }
}

/** The size limit for an HTTP response carried inside a `CallError`. The whole error, including its message, must fit into 16 KiB. */
const responseBytesMax = 8 * 1024
const headersMax = 20

/**
 * Extracts the HTTP response from an `HttpFailed`. If the response is too large, drops its body and, if needed, its headers. Never throws.
 */
function extractHttpResponse(thrown: unknown): HttpErrorResponse | undefined {
  try {
    if (!(thrown instanceof HttpFailed)) return undefined
    const { status, body = '' } = thrown
    const isText = typeof body === 'string'
    const named = { 'content-type': isText ? 'text/plain; charset=utf-8' : 'application/json', ...thrown.headers }
    const headers = Object.entries<string | readonly string[] | undefined>(named)
      .flatMap(([name, values]) => [values ?? []].flat().flatMap(value => [name, value]))
      .slice(0, 2 * headersMax)
    const response = [
      { status, headers, body: isText ? body : JSON.stringify(body) },
      { status, headers },
      { status, headers: [] }
    ].find(each => Buffer.byteLength(JSON.stringify(each)) <= responseBytesMax)
    return isHttpErrorResponse(response) ? response : undefined
  } catch {
    // The thrown error cannot be read or serialized as JSON. Omit the HTTP response; the caller still gets `Failed` with the reason.
    return undefined
  }
}

export function formatFacadeName(facade: FacadeCode): string {
  const name = `${facade.className} (version ${facade.role === 'object' ? facade.version : facade.revision})`
  return facade.role === 'object' ? name : `the ${facade.role} simulation object of ${name}`
}
