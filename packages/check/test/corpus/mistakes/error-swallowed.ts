import { type Colour, correctSets, createShadowedSets, FutureColorSet } from '../bases/sets.js'
import type { Mistake } from '../mistake.js'

class Swallows extends FutureColorSet {
  override getColor(x: number): Promise<Colour> {
    return super.getColor(x).catch(() => 'blue')
  }
}

export default {
  planted: 'a missing element is reported as blue instead of an error',
  found: { kind: 'sequence', naming: /v2\.getColor\(\d+\) = "blue"[^]*Failed/ },
  wrong: createShadowedSets({ future: Swallows }),
  corrected: correctSets
} satisfies Mistake
