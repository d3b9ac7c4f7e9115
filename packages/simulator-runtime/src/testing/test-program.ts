import { InstarError } from '@instar/core'
import type { ProgramControl } from '../host-types.js'
import type { TestVersions } from './test-plans.js'

/** Connects a test object to a program that the test has started. Returns undefined if no version is a program. */
export function testProgram(versions: TestVersions, port: number | undefined): ProgramControl | undefined {
  if (versions.every(each => (each.instar === 'class' ? each : each.to).program === undefined)) return undefined
  return ({ action }) => {
    if (action === 'occupy') return Promise.resolve(undefined)
    if (action === 'start' && port !== undefined) return Promise.resolve(port)
    const what =
      'A test object does not start or upgrade programs: start one version yourself, and pass `programPort` and `start`.'
    return Promise.reject(new InstarError('BadInput', what))
  }
}
