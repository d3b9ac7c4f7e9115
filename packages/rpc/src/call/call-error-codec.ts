import { CallError, isCallErrorCode, isHttpErrorResponse, omitUndefined, parseBoundedJson } from '@instar/formats'

/** The largest error is a redirect, which carries all response headers of a class. */
const failureBounds = { bytesMax: 64 * 1024, depthMax: 3, itemsMax: 8192 }
const textCharactersMax = 1000

/**
 * Encodes a call error as JSON: `{ code, message, executed, … }`. Long texts are cut, because receivers refuse errors that are too large.
 */
export function encodeCallError(error: CallError): Uint8Array {
  const { message, reason, ...rest } = error.detail
  return Buffer.from(
    JSON.stringify({
      code: error.code,
      ...rest,
      message: message.slice(0, textCharactersMax),
      reason: reason?.slice(0, textCharactersMax)
    })
  )
}

/** Decodes a call error. Never throws: malformed bytes and unknown error codes become `Failed` with `executed: unknown`. */
export function decodeCallError(payload: Uint8Array): CallError {
  const json = parseBoundedJson(payload, failureBounds)
  const fields = json.verdict === 'accept' && isRecord(json.value) ? json.value : {}
  const { code, message, executed, isStored, hasReadNewData, retryAfterMs } = fields
  const { served, newest, by, reason, http, location } = fields
  const text =
    typeof message === 'string' ? message.slice(0, textCharactersMax) : 'the peer sent an error that cannot be read'
  if (typeof code !== 'string' || !isCallErrorCode(code)) {
    const named = typeof code === 'string' ? ` (${code.slice(0, 40)})` : ''
    return new CallError('Failed', { message: `${text}${named}`, executed: 'unknown' })
  }
  return new CallError(code, {
    message: text,
    executed: executed === 'no' || executed === 'yes' ? executed : 'unknown',
    ...omitUndefined({
      isStored: isStored === true ? (true as const) : undefined,
      hasReadNewData: hasReadNewData === true ? (true as const) : undefined,
      retryAfterMs: isCount(retryAfterMs) ? retryAfterMs : undefined,
      served: isRange(served) ? served : undefined,
      newest: isCount(newest) ? newest : undefined,
      http: isHttpErrorResponse(http) ? http : undefined,
      location: typeof location === 'string' ? location : undefined,
      by: isCount(by) ? by : undefined,
      reason: typeof reason === 'string' ? reason.slice(0, textCharactersMax) : undefined
    })
  })
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value)
}

function isCount(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0
}

function isRange(value: unknown): value is [number, number] {
  return Array.isArray(value) && value.length === 2 && isCount(value[0]) && isCount(value[1])
}
