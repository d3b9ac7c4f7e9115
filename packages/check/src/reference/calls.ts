import { areEqualValues, formatValueDifference, formatValueInFull, formatValueShort } from '../plain-values.js'
import { isErrorResponse, isPeerCallUnsupportedResponse, type CallResponse } from './reference-object.js'

export interface CheckedCall {
  readonly version: number
  readonly method: string
  readonly args: readonly unknown[]
}

export function formatCheckedCall({ version, method, args }: CheckedCall): string {
  return `v${version}.${method}(${args.map(formatValueShort).join(', ')})`
}

const keys = new WeakMap<CheckedCall, string>()

/** Returns the same text for equal calls, and different texts for different calls. */
export function toCheckedCallKey(call: CheckedCall): string {
  const key = keys.get(call) ?? `${call.version} ${call.method} ${formatValueInFull(call.args)}`
  keys.set(call, key)
  return key
}

export function formatCallAndResponse(call: CheckedCall, response: CallResponse): string {
  return `${formatCheckedCall(call)} = ${formatCallResponse(response)}`
}

export function formatCallResponse(response: CallResponse): string {
  return isErrorResponse(response) ? `${response.code} (${response.message})` : formatValueShort(response.value)
}

/** Formats two different responses so that the difference is visible. */
export function formatResponseDifference(
  expected: CallResponse,
  actual: CallResponse
): { readonly expected: string; readonly actual: string } {
  if (isErrorResponse(expected) || isErrorResponse(actual))
    return { expected: formatCallResponse(expected), actual: formatCallResponse(actual) }
  return formatValueDifference(expected.value, actual.value)
}

/**
 * Compares two responses. Errors are equal if their codes and locations are equal. If a call failed because it needs another peer, its real response is
 * unknown, so it matches any response.
 */
export function areSameResponses(a: CallResponse, b: CallResponse): boolean {
  if (isPeerCallUnsupportedResponse(a) || isPeerCallUnsupportedResponse(b)) return true
  if (isErrorResponse(a) || isErrorResponse(b))
    return isErrorResponse(a) && isErrorResponse(b) && a.code === b.code && a.location === b.location
  return areEqualValues(a.value, b.value)
}
