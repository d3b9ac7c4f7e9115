// A fault matrix has more cases than `.ci/long` has time for. So that job draws some of them by a seed, and all other runs take them all.

import { createHash } from 'node:crypto'

/** Whether this run draws cases. vitest.config.ts sets the variable for `.ci/long` without `--full`. */
export const isDrawn = process.env['INSTAR_BUDGET'] === 'drawn'

/**
 * The seed for all random choices of a test run. The results show it, and `INSTAR_SEED` sets it, so that you can repeat a run. `.ci/long`
 * sets a new one each time. Otherwise it changes every day, so that more cases are tested over time.
 */
export const seed = process.env['INSTAR_SEED'] ?? new Date().toISOString().slice(0, 10)

/** Returns a function for random numbers from 0 to 1. The numbers depend only on the seed and the name. */
export function randomOf(name: string): () => number {
  let count = 0
  return () => createHash('sha256').update(`${seed} ${name} ${++count}`).digest().readUInt32BE(0) / 2 ** 32
}

/** Returns the kind of a case in one dimension of its matrix, such as the victim of a kill. */
type KindOf<T> = (each: T) => unknown

/** Returns the cases of a matrix that this run tests: all of them, or those of {@link drawEachKind}. */
export function draw<T>(name: string, cases: readonly T[], ...dimensions: KindOf<T>[]): readonly T[] {
  return isDrawn ? drawEachKind(name, cases, ...dimensions) : cases
}

/**
 * Draws cases until each kind of each dimension has one, or draws one case if there is no dimension. The cases keep their order.
 * The choice depends only on the seed and the arguments, so a single file draws the same cases as the whole job.
 */
export function drawEachKind<T>(name: string, cases: readonly T[], ...dimensions: KindOf<T>[]): T[] {
  const random = randomOf(`draw ${name}`)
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
