import { messageOf } from '@instar/formats'
import type { StandardSchemaV1 } from '@standard-schema/spec'
import { callPayloadBytesMax, encodeValue } from '../codec/codec.js'
import { isLargeValue, validateUntilFirstIssue } from '../contract/bounded-validation.js'
import type { Contract, Method } from '../contract/contract.js'
import { createRouteInputValidator, type RouteValidators } from '../contract/route-input.js'
import { inspectContract } from '../definition/derive/shapes/inspect.js'
import { createValidatorWithoutTransforms } from '../definition/derive/values.js'
import type { FacadeCode, FacadeMethod } from './facade.js'
import { createOutOfContractError } from './call-errors.js'

type Standard = StandardSchemaV1['~standard']

/** Returns the standard interface of a validator, which reports only the first few issues of a large value. */
export function limitIssues(validator: StandardSchemaV1): Standard {
  const standard = validator['~standard']
  return replaceValidate(standard, value =>
    isLargeValue(value) ? validateUntilFirstIssue(validator, value) : standard.validate(value)
  )
}

/**
 * Like {@link limitIssues}, for the arguments of a method. A bundle wraps the validators of routes and of derived simulation objects, and
 * its wrappers may collect all issues. So the host creates its own wrappers when the first large value arrives.
 * @param derived the validator of a derived simulation object, which skips transforms
 */
export function limitArgumentIssues(contract: Contract, name: string, method: Method, derived?: Standard): Standard {
  const { input, http } = method
  const given = derived ?? input['~standard']
  let own: Standard | undefined
  function createOwn(): Standard {
    const { parts } = input['~standard'] as { readonly parts?: RouteValidators }
    const validator = parts && http ? createRouteInputValidator(http.path, parts) : input
    const limited = replaceValidate(given, value => validateUntilFirstIssue(validator, value))
    const shape = derived && inspectContract(contract)[name]?.input
    return shape === undefined ? limited : createValidatorWithoutTransforms({ '~standard': limited }, shape)
  }
  return replaceValidate(given, value => (isLargeValue(value) ? (own ??= createOwn()) : given).validate(value))
}

/** Returns the standard interface of a validator, with another function `validate`. */
export function replaceValidate(standard: Standard, validate: Standard['validate']): Standard {
  return Object.create(standard, { validate: { value: validate } }) as Standard
}

/** Validates a value. Returns a promise only if the validator is asynchronous, because every promise would delay the call. */
export function validateWithSchema<T>(
  schema: Standard,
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
