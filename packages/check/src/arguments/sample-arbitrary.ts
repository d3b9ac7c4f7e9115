import * as fc from 'fast-check'
import { xorshift128plus } from 'pure-rand/generator/xorshift128plus'

/**
 * Generates `count` values. The same seed gives the same values. Unlike `fc.sample`, this function is synchronous, so it can run while a
 * validator is being inspected. As in a run of fast-check, the first values are more often small or extreme.
 */
export function sampleArbitrary<T>(arbitrary: fc.Arbitrary<T>, count: number, seed: number): T[] {
  const generator = xorshift128plus(seed)
  return Array.from({ length: count }, (_, index) => {
    generator.jump()
    const biasFactor = 2 + Math.floor(Math.log10(index + 1))
    return arbitrary.generate(new fc.Random(generator), biasFactor).value
  })
}
