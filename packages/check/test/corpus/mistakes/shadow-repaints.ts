import { correctSets, createShadowedSets, FutureColorSet, v2 } from '../bases/sets.js'
import type { Mistake } from '../mistake.js'

class Repaints extends FutureColorSet {
  override async $insert({ args: [x] }: Parameters<FutureColorSet['$insert']>[0]) {
    await this.ctx.state.del(String(x))
    return [v2.insertColor(x, 'blue')]
  }
}

export default {
  planted: 'the shadow of insert makes an element blue that was already in the set',
  found: { kind: 'shadow', naming: /v1\.insert/ },
  wrong: createShadowedSets({ future: Repaints }),
  corrected: correctSets
} satisfies Mistake
