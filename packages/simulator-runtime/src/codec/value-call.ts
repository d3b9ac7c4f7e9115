import { CallError, messageOf } from '@instar/core'
import { decodeValue, encodeValue } from './codec.js'
import { openSessionMethod, parseSessionName } from './built-in-methods.js'

/**
 * Makes a call: encodes the arguments and decodes the answer.
 *
 * @param method the name of the method, for messages
 * @param send sends the encoded arguments and returns the encoded answer
 * @throws CallError InvalidInput for arguments that cannot be encoded, OutOfContract for an answer that cannot be decoded, and all errors
 * of `send`
 */
export async function callWithValues(
  method: string,
  args: readonly unknown[],
  send: (args: Uint8Array) => Promise<Uint8Array>
): Promise<unknown> {
  const answer = await send(encodeArguments(method, args))
  try {
    return decodeValue(answer)
  } catch (thrown) {
    const message = `the answer of ${method} cannot be read: ${messageOf(thrown)}`
    throw new CallError('OutOfContract', { message, executed: 'unknown' })
  }
}

function encodeArguments(method: string, args: readonly unknown[]): Uint8Array {
  try {
    return encodeValue(args)
  } catch (thrown) {
    throw new CallError('InvalidInput', { message: `the arguments of ${method}: ${messageOf(thrown)}` })
  }
}

/** Opens a session (§12) and returns its name. @throws CallError like {@link callWithValues} */
export async function openSession(
  send: (method: string, args: Uint8Array) => Promise<Uint8Array>,
  values: readonly unknown[] = []
): Promise<string> {
  return parseSessionName(await callWithValues(openSessionMethod, values, args => send(openSessionMethod, args)))
}
