import { contractMethod } from './served-contract.js'
import { openSessionMethod } from './session-name.js'

/**
 * The name of the built-in method with which an outbox asks whether the code of a version is still being tried (§9). The method takes no
 * arguments. It returns null if committed code serves the version. Otherwise it returns an id, which changes whenever the peer starts to
 * count calls anew. The peer answers this method itself, and only to other objects.
 */
export const trialMethod = '$trial'

/** Whether Instar answers a method itself, without running code of the class. */
export function isBuiltInMethod(method: string): boolean {
  return method === contractMethod || method === openSessionMethod || method === trialMethod
}
