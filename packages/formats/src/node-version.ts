import { InstarError } from './errors.js'

const nodeMajorMin = 26

/**
 * Refuses a Node.js that is too old for Instar. Without this check, a program fails later with an error that does not name the cause.
 *
 * @param version the value of `process.versions.node`
 * @throws InstarError NodeTooOld
 */
export function assertNodeVersion(version: string): void {
  if (Number.parseInt(version) < nodeMajorMin)
    throw new InstarError('NodeTooOld', `Instar needs Node.js ${nodeMajorMin} or newer; this is ${version}.`)
}
