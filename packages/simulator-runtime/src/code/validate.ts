import { messageOf } from '@instar/formats'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import { callPayloadBytesMax, encodeValue } from '../codec/codec.js'
import type { FacadeCode, FacadeMethod } from './facade.js'
import { createOutOfContractError } from './call-errors.js'

/** Validates a value. Returns a promise only if the validator is asynchronous, because every promise would delay the call. */
export function validateWithSchema<T>(
  schema: StandardSchemaV1['~standard'],
  value: unknown,
  createError: (problem: string) => Error
): T | Promise<T> {
  const checked = schema.validate(value)
  if (checked instanceof Promise) return checked.then(result => unwrap<T>(result, createError))
  return unwrap<T>(checked, createError)
}

function unwrap<T>(result: StandardSchemaV1.Result<unknown>, createError: (problem: string) => Error): T {
  if (result.issues !== undefined) throw createError(formatIssues(result.issues))
  return result.value as T
}

function formatIssues(issues: readonly StandardSchemaV1.Issue[]): string {
  const first = issues
    .slice(0, 3)
    .map(issue => {
      const path = (issue.path ?? []).map(part => String(typeof part === 'object' ? part.key : part)).join('.')
      return path === '' ? issue.message : `${path}: ${issue.message}`
    })
    .join('; ')
  return messageOf(first).slice(0, 300)
}

/** Validates the result of a method. Returns a promise only if the validator is asynchronous. @throws CallError OutOfContract */
export function validateMethodResult(facade: FacadeCode, method: FacadeMethod, result: unknown): unknown {
  return validateWithSchema(method.output, result, problem =>
    createOutOfContractError(facade, method.name, `its answer is invalid: ${problem}`)
  )
}

/**
 * Encodes the validated result of a method. Commands encode it before they commit, so that a command with an oversized result has no
 * effect.
 *
 * @throws CallError OutOfContract if the result is too large
 */
export function encodeMethodResult(facade: FacadeCode, method: FacadeMethod, result: unknown): Uint8Array {
  const bytes = encodeValue(result)
  if (bytes.byteLength <= callPayloadBytesMax) return bytes
  throw createOutOfContractError(
    facade,
    method.name,
    `its answer has ${bytes.byteLength} bytes, but at most ${callPayloadBytesMax} can be sent`
  )
}
