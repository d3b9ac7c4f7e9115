import { type Colour, correctSets, createShadowedSets, FutureColorSet } from '../bases/sets.js'
import type { Mistake } from '../mistake.js'

class ThrowsWrongly extends FutureColorSet {
  override async getColor(x: number): Promise<Colour> {
    if (!(await this.contains(x))) throw new RangeError(`${x} is not in the set`)
    return super.getColor(x)
  }
}

export default {
  planted: 'an expected error is thrown as an unexpected one',
  found: { kind: 'type', naming: /v2\.getColor[^]*OutOfContract/ },
  wrong: createShadowedSets({ future: ThrowsWrongly }),
  corrected: correctSets
} satisfies Mistake
