// Finds out what an author's function does by running it. Its text cannot show that, because it may call any other function.

import { observeAmbientInputs } from '../ambient/ambient-inputs.js'
import { encodeStoredValue } from './stored-value.js'

/** The outcome of a function that has used the clock, random numbers or the locale, or that has returned two different results. */
export const varying = Symbol('varying')

/** The result of a function as stored JSON. It is `undefined` if the function has thrown, or if its result cannot be stored. */
export type Outcome = string | undefined | typeof varying

/** Runs a function twice, and returns its outcome. */
export function observeOutcome(compute: () => unknown): Outcome {
  const run = (): string | undefined => {
    try {
      return encodeStoredValue(compute()).toString()
    } catch {
      // A sample value may be invalid. The caller decides what no result means.
      return undefined
    }
  }
  const { value, input } = observeAmbientInputs(() => [run(), run()])
  return input === undefined && value[0] === value[1] ? value[0] : varying
}
