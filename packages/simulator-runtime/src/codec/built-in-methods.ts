import { contractMethod } from './served-contract.js'
import { openSessionMethod } from './session-name.js'

/**
 * The name of the built-in method with which an outbox asks whether committed code serves a version (§9). The method takes no arguments and
 * returns a boolean. The peer answers it, and only to other objects.
 */
export const committedMethod = '$committed'

/** Whether Instar answers a method itself, without running code of the class. */
export function isBuiltInMethod(method: string): boolean {
  return method === contractMethod || method === openSessionMethod || method === committedMethod
}
