import { CallError, messageOf } from '@instar/formats'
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

/**
 * Opens a session, within which the peer deduplicates retries (§12), and returns the session's name.
 * @throws CallError in the same cases as {@link callWithCodec}
 */
export async function openSession(
  send: (method: string, args: Uint8Array) => Promise<Uint8Array>,
  values: readonly unknown[] = []
): Promise<string> {
  return parseSessionName(await callWithCodec(openSessionMethodName, values, args => send(openSessionMethodName, args)))
}

/**
 * The name of the built-in method that reports whether the code that serves a version has passed its trial (§9). An outbox calls it on the
 * receiver. The method takes no arguments and returns a boolean. The receiving peer handles the method itself, and only for calls from
 * other objects.
 */
export const commitStatusMethodName = '$committed'

/** Whether Instar handles a method itself, without running code of the class. */
export function isBuiltInMethod(method: string): boolean {
  return method === contractMethodName || method === openSessionMethodName || method === commitStatusMethodName
}

/**
 * The name of the built-in method that opens a session and returns the session's name (§12). Every object has this method at every version,
 * and contracts cannot use this name.
 *
 * An outbox identifies itself by passing one argument. Other callers pass none. When the peer forwards the call to its host process, it
 * replaces the arguments with two flags: whether the caller is admitted, and whether the caller is an outbox.
 */
export const openSessionMethodName = '$open'

/** The `reason` of the error for a retry whose HTTP headers differ from those that its first run has read. */
export const otherHeadersReason = 'otherHeaders'

/** The arguments with which an outbox opens its session. Other callers pass none. */
export const outboxSessionArguments: readonly unknown[] = ['outbox']

/** A session name is 16 bytes in hexadecimal. */
const sessionNamePattern = /^[0-9a-f]{32}$/

/** Parses the name of a session that a peer has opened. @throws CallError OutOfContract */
export function parseSessionName(value: unknown): string {
  if (typeof value === 'string' && sessionNamePattern.test(value)) return value
  throw new CallError('OutOfContract', { message: 'the peer opened a session, but returned no valid name for it' })
}
