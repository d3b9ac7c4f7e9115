import { correctSets, createShadowedSets, FutureColorSet } from '../bases/sets.js'
import type { Mistake } from '../mistake.js'

class LosesTheDefault extends FutureColorSet {
  override delete(x: number): Promise<void> {
    return this.ctx.delegate.delete(x)
  }
}

export default {
  planted: 'an element that version 2 has deleted keeps its colour when it is inserted again',
  found: { kind: 'sequence', naming: /v2\.delete[^]*v1\.insert[^]*v2\.getColor\(\d+\) = "(red|green)"/ },
  wrong: createShadowedSets({ future: LosesTheDefault }),
  corrected: correctSets
} satisfies Mistake
