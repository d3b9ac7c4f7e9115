import { messageOf } from '@instar/core'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import { encodeValue, messageBytesMax } from '../codec/codec.js'
import type { FacadeCode, FacadeMethod } from './facade.js'
import { outOfContract } from './failures.js'

/** Validates a value. Returns a promise only if the validator is asynchronous, because every promise would delay the call. */
export function validate<T>(
  schema: StandardSchemaV1['~standard'],
  value: unknown,
  flawed: (flaw: string) => Error
): T | Promise<T> {
  const checked = schema.validate(value)
  if (checked instanceof Promise) return checked.then(result => unwrap<T>(result, flawed))
  return unwrap<T>(checked, flawed)
}

function unwrap<T>(result: StandardSchemaV1.Result<unknown>, flawed: (flaw: string) => Error): T {
  if (result.issues !== undefined) throw flawed(flawOf(result.issues))
  return result.value as T
}

function flawOf(issues: readonly StandardSchemaV1.Issue[]): string {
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
export function validAnswer(facade: FacadeCode, method: FacadeMethod, result: unknown): unknown {
  return validate(method.output, result, flaw => outOfContract(facade, method.name, `its answer is invalid: ${flaw}`))
}

/**
 * Encodes the validated result of a method. Commands encode it before they commit, so that a command with an oversized result has no
 * effect.
 *
 * @throws CallError OutOfContract if the result is too large
 */
export function encodeAnswer(facade: FacadeCode, method: FacadeMethod, answer: unknown): Uint8Array {
  const bytes = encodeValue(answer)
  if (bytes.byteLength <= messageBytesMax) return bytes
  throw outOfContract(
    facade,
    method.name,
    `its answer has ${bytes.byteLength} bytes, but at most ${messageBytesMax} can be sent`
  )
}
