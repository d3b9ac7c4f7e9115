import { contractMethod } from './served-contract.js'
import { CallError } from '@instar/core'

/**
 * The name of the built-in method with which an outbox asks whether committed code serves a version (§9). The method takes no arguments and
 * returns a boolean. The peer answers it, and only to other objects.
 */
export const committedMethod = '$committed'

/** Whether Instar answers a method itself, without running code of the class. */
export function isBuiltInMethod(method: string): boolean {
  return method === contractMethod || method === openSessionMethod || method === committedMethod
}

/**
 * The name of the built-in method that opens a session (§12). The method takes no arguments and returns the session's name. Every object
 * has it at every version. Contracts cannot use this name.
 *
 * The peer passes one argument to its host: whether it trusts the caller.
 */
export const openSessionMethod = '$open'

/** The arguments with which an outbox opens its session. Other callers pass none. */
export const outboxArguments: readonly unknown[] = ['outbox']

/** A session name is 16 bytes in hexadecimal. */
const sessionName = /^[0-9a-f]{32}$/

/** Parses the name of a session that a peer has opened. @throws CallError OutOfContract */
export function parseSessionName(value: unknown): string {
  if (typeof value === 'string' && sessionName.test(value)) return value
  throw new CallError('OutOfContract', { message: 'the peer opened a session, but returned no valid name for it' })
}
