import { CallError, messageOf } from '@instar/core'
import { callPayloadBytesMax, decodeValue, encodeValue } from './codec.js'
import { contractMethodName } from './served-contract.js'

/**
 * Makes a call: encodes the arguments, sends them, and decodes the result.
 *
 * @param method the name of the method, for error messages
 * @param send sends the encoded arguments and returns the encoded result
 * @param bytesMax the limit for the encoded arguments
 * @throws CallError InvalidInput for arguments that are too large or cannot be encoded, OutOfContract for a result that cannot be decoded,
 *   and all errors of `send`
 */
export async function callWithCodec(
  method: string,
  args: readonly unknown[],
  send: (args: Uint8Array) => Promise<Uint8Array>,
  bytesMax = callPayloadBytesMax
): Promise<unknown> {
  return deserializeCallResult(method, await send(encodeCallArguments(method, args, bytesMax)))
}

/** Decodes the result of a method. @throws CallError OutOfContract */
export function deserializeCallResult(method: string, bytes: Uint8Array): unknown {
  try {
    return decodeValue(bytes)
  } catch (thrown) {
    const message = `the answer of ${method} cannot be read: ${messageOf(thrown)}`
    throw new CallError('OutOfContract', { message, executed: 'unknown' })
  }
}

/** Encodes the arguments of a call. @throws CallError InvalidInput */
export function encodeCallArguments(
  method: string,
  args: readonly unknown[],
  bytesMax = callPayloadBytesMax
): Uint8Array {
  try {
    const bytes = encodeValue(args)
    if (bytes.byteLength <= bytesMax) return bytes
    throw new RangeError(`they have ${bytes.byteLength} bytes, but a call can carry at most ${bytesMax}`)
  } catch (thrown) {
    throw new CallError('InvalidInput', { message: `the arguments of ${method}: ${messageOf(thrown)}` })
  }
}

/** Opens a session (§12) and returns its name. @throws CallError like {@link callWithCodec} */
export async function openSession(
  send: (method: string, args: Uint8Array) => Promise<Uint8Array>,
  values: readonly unknown[] = []
): Promise<string> {
  return parseSessionName(await callWithCodec(openSessionMethodName, values, args => send(openSessionMethodName, args)))
}

/**
 * The name of the built-in method with which an outbox checks whether the receiver serves a version with committed code (§9). The method
 * takes no arguments and returns a boolean. The peer handles it itself, and only for calls from other objects.
 */
export const committedMethodName = '$committed'

/** Whether Instar handles a method itself, without running code of the class. */
export function isBuiltInMethod(method: string): boolean {
  return method === contractMethodName || method === openSessionMethodName || method === committedMethodName
}

/**
 * The name of the built-in method that opens a session (§12). The method takes no arguments and returns the session's name. Every object
 * has it at every version. Contracts cannot use this name.
 *
 * The peer passes one argument to its host: whether it trusts the caller.
 */
export const openSessionMethodName = '$open'

/** The arguments with which an outbox opens its session. Other callers pass none. */
export const outboxSessionArguments: readonly unknown[] = ['outbox']

/** A session name is 16 bytes in hexadecimal. */
const sessionNamePattern = /^[0-9a-f]{32}$/

/** Parses the name of a session that a peer has opened. @throws CallError OutOfContract */
export function parseSessionName(value: unknown): string {
  if (typeof value === 'string' && sessionNamePattern.test(value)) return value
  throw new CallError('OutOfContract', { message: 'the peer opened a session, but returned no valid name for it' })
}
