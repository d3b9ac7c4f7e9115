import { encodeValue } from '../../codec/codec.js'
import type { FacadeCode, FacadeMethod } from './facade.js'
import { outOfContract } from './failures.js'
import { validate } from './validate.js'

/** The largest answer, or list of arguments, that can be sent in one message. */
export const messageBytesMax = 4 * 1024 * 1024

/** Validates the result of a method. Returns a promise only if the validator is asynchronous. @throws CallError OutOfContract */
export function validAnswer(facade: FacadeCode, method: FacadeMethod, result: unknown): unknown {
  return validate(method.output, result, flaw => outOfContract(facade, method.name, `its answer is invalid: ${flaw}`))
}

/**
 * Encodes a validated answer. Commands encode before they commit, so that a command with an oversized answer has no effect.
 *
 * @throws CallError OutOfContract if the answer is too large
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
