import { createHash } from 'node:crypto'
import * as fc from 'fast-check'

/**
 * The total minutes that all property tests take on two cores, for each budget. `normal` and `large` are estimates, and `drawn` is the time
 * that `.ci/long` allows. That job prints the actual time; if it is too long, raise `large`.
 */
export const searchMinutes = { normal: 3, drawn: 6, large: 130 }
type Budget = keyof typeof searchMinutes

// vitest.config.ts sets this variable according to its mode.
const current = (process.env['INSTAR_BUDGET'] ?? 'normal') as Budget
const isLarge = current !== 'normal'

/**
 * Returns how many cases a property test tries. Every test gets the same share of the cases that the large budget adds, so that all tests
 * fit into the budget's minutes. There is no time limit on the search, because a seed must reproduce the same cases on any machine.
 */
export function propertyRuns(normal: number, large = 20 * normal, within = current): number {
  const share = (searchMinutes[within] - searchMinutes.normal) / (searchMinutes.large - searchMinutes.normal)
  return Math.round(normal + share * (large - normal))
}

/**
 * Selects a size for a property test by the budget, such as its number of peers. `.ci/long` always takes `large`, so use
 * {@link propertyRuns} for a number of cases. The large budget must not change what the test asserts.
 */
export function budget<T>(normal: T, large: T): T {
  return isLarge ? large : normal
}

/**
 * The seed of all random cases. The main CI job always uses the same one, so that its result depends only on the commit. The long job uses
 * a new one each day. `INSTAR_SEED` sets the seed.
 */
function propertySeed(): { seed?: number } {
  const name = process.env['INSTAR_SEED'] ?? (isLarge ? undefined : 'main')
  return name === undefined ? {} : { seed: createHash('sha256').update(name).digest().readInt32BE(0) }
}

// Vitest loads this file before every test file. This is the number of cases for property tests that do not set one.
fc.configureGlobal({ numRuns: propertyRuns(100), ...propertySeed() })
