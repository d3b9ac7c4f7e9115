import { isReleaseAtLeast } from './descriptor/runtime.js'
import { InstarError } from './errors.js'

const nodeVersionMin = [22, 22, 2]

/**
 * Refuses a Node.js that is too old for Instar. Without this check, a program fails later with an error that does not name the cause.
 *
 * @param version the value of `process.versions.node`
 * @throws InstarError NodeTooOld
 */
export function assertNodeVersion(version: string): void {
  if (!isReleaseAtLeast(version, nodeVersionMin))
    throw new InstarError(
      'NodeTooOld',
      `Instar needs Node.js ${nodeVersionMin.join('.')} or newer; this is ${version}.`
    )
}
