/** Returns numbers from 0 to 1, like `Math.random`, but from a seed. */
export type Random = () => number

/** Returns one item of a list that is not empty. */
export function pickRandom<T>(from: readonly T[], random: Random): T {
  return from[Math.floor(random() * from.length)] as T
}

/** Returns one item of a list that is not empty. An item with twice the weight is picked twice as often. */
export function pickWeighted<T>(from: ReadonlyArray<readonly [weight: number, item: T]>, random: Random): T {
  let left = random() * from.reduce((sum, [weight]) => sum + weight, 0)
  for (const [weight, each] of from) {
    left -= weight
    if (left < 0) return each
  }
  return from[0]?.[1] as T
}

/** Derives the seed of one history from the seed of the whole check. */
export function deriveHistorySeed(seed: number, number: number): number {
  return (Math.imul(seed ^ (number + 0x9e3779b9), 0x85ebca6b) >>> 0) / 0x1_0000_0000
}

/** Returns a whole number from `min` to `max`, both included. */
export function pickRandomInteger(min: number, max: number, random: Random): number {
  return min + Math.floor(random() * (max - min + 1))
}
