// Runs the converters of a derived upgrade, and answers their lookups (`convert.lookup`) from a reference object.

import { isErrorResponse, type ReferenceObject } from '../reference/reference-object.js'
import type { DerivedUpgradeOrExtension } from '../versions.js'

/** The object whose queries answer lookups. Both versions have those queries, so it may run either class. */
export type LookupSource = Pick<ReferenceObject, 'call'> | undefined

/** Thrown inside a converter if the query that it looks up fails. A peer then fails the call, so the converter is not at fault. */
export class LookupError extends Error {}

/** A query that is looked up may use only the state, so these values have no effect. */
const moment = { now: 0, seed: 0, caller: 'lookup' }

/** Converts a copy of a value. Rethrows the errors of the converter. */
export async function runConverter(
  { derivation }: DerivedUpgradeOrExtension,
  convert: (value: unknown) => unknown,
  value: unknown,
  source: LookupSource
): Promise<unknown> {
  const run = (): unknown => convert(structuredClone(value))
  if (derivation.convertWithLookups === undefined) return run()
  return derivation.convertWithLookups(run, async (method, args) => {
    const response = await source?.call(method, args, moment)
    if (response !== undefined && !isErrorResponse(response)) return response.value
    throw new LookupError(response?.message ?? `the result of ${method} is unknown`)
  })
}
