// Sampling of test cases. The fault matrices have more cases than the CI job `.ci/long` has time for. So that job tests a seeded random
// sample, and all other runs test every case.

import { createHash } from 'node:crypto'

/** Whether this run tests only a sample of the cases. vitest.config.ts sets the variable when `.ci/long` runs without `--full`. */
export const isSampledRun = process.env['INSTAR_BUDGET'] === 'drawn'

/**
 * The seed for all random choices of a test run. The results show it, and `INSTAR_SEED` sets it, so that you can repeat a run. Otherwise
 * it changes every day, so that more cases are tested over time.
 */
export const seed = process.env['INSTAR_SEED'] ?? new Date().toISOString().slice(0, 10)

/** Creates a generator of random numbers from 0 to 1. The numbers depend only on the run's seed and on `name`. */
export function createSeededRandom(name: string): () => number {
  let count = 0
  return () => createHash('sha256').update(`${seed} ${name} ${++count}`).digest().readUInt32BE(0) / 2 ** 32
}

/** A function that returns a test case's value in one dimension of its matrix, such as which process is killed. */
type KindOf<T> = (each: T) => unknown

/** Returns the cases of a matrix that this run tests: all of them, or in a sampled run those that {@link sampleEachKind} selects. */
export function sampleCases<T>(name: string, cases: readonly T[], ...dimensions: KindOf<T>[]): readonly T[] {
  return isSampledRun ? sampleEachKind(name, cases, ...dimensions) : cases
}

/**
 * Selects random cases until they cover every value of every dimension. Without dimensions, it selects one case. The cases keep their
 * order. The choice depends only on the seed and the arguments, so a test file gets the same cases alone as in the whole CI job.
 */
export function sampleEachKind<T>(name: string, cases: readonly T[], ...dimensions: KindOf<T>[]): T[] {
  const random = createSeededRandom(`draw ${name}`)
  const drawn: T[] = []
  const newKindsCount = (each: T): number =>
    dimensions.filter(kindOf => !drawn.some(other => kindOf(other) === kindOf(each))).length
  for (let best = cases; best.length > 0;) {
    drawn.push(best[Math.floor(random() * best.length)]!)
    const most = Math.max(1, ...cases.map(newKindsCount))
    best = cases.filter(each => newKindsCount(each) === most)
  }
  return cases.filter(each => drawn.includes(each))
}
