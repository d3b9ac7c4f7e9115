// An entry that keeps its old form is converted again at each read. So `up` must return the same result every time. Instar first runs it
// on sample values, and rebuilds a collection whose `up` is not pure. A sample can miss a branch, so each real entry is observed too.
//
// `down` need not be pure. It runs once for each write, and a value that `up` does not restore is stored in its new form too.

import { observeAmbientInputs } from '../ambient/ambient-inputs.js'
import { observeOutcome, varying, type Outcome } from '../collections/outcomes.js'
import { listSampleValues } from '../collections/sample-values.js'
import { copyStoredValue } from '../collections/stored-value.js'
import type { Convert } from '../definition/change.js'
import { listLinksRecursively, type ShapeLink, type TypeChange } from '../definition/derive/link.js'
import { observeNormalisations } from '../collections/normalisations.js'

const outcomesByChange = new WeakMap<TypeChange, readonly Outcome[]>()

/** Whether the new form of a value depends on nothing but its old form, as far as sample values show. */
export function isPureConversion(link: ShapeLink): boolean {
  const changes = listLinksRecursively(link).flatMap(each => each.change ?? [])
  return changes.every(isPureChange) && !observeNormalisations(link.new).includes(varying)
}

function isPureChange(change: TypeChange): boolean {
  if (change.up === undefined) return true
  // With its second parameter, a function declares that it may look up other entries.
  if ([change.up, change.down].some(each => each !== undefined && each.length > 1)) return false
  const outcomes = observeConverter(change)
  // A function that has thrown for every sample is unknown.
  return !outcomes.includes(varying) && outcomes.some(each => each !== undefined)
}

/** Runs the `up` of a change on sample values. */
export function observeConverter(change: TypeChange): readonly Outcome[] {
  const convert = (sample: unknown): unknown => {
    const result = change.up?.(copyStoredValue(sample), undefined as unknown as Convert)
    // The real conversion refuses an asynchronous function.
    if (result instanceof Promise) result.catch(() => undefined)
    return result
  }
  const outcomes =
    outcomesByChange.get(change) ?? listSampleValues(change.old).map(sample => observeOutcome(() => convert(sample)))
  outcomesByChange.set(change, outcomes)
  return outcomes
}

/** Runs a conversion. @throws TypeError if it has read the clock, random numbers or the locale */
export function runPurely<T>(convert: () => T): T {
  const { value, input } = observeAmbientInputs(convert)
  if (input !== undefined) throw createImpurityError(`uses ${input}`)
  return value
}

/** Returns the error for a converter whose impurity no sample value has shown. */
export function createImpurityError(what: string): TypeError {
  return new TypeError(
    `a converter ${what}: use only its first parameter, or declare its second parameter \`convert\`, so that Instar converts each entry once`
  )
}
