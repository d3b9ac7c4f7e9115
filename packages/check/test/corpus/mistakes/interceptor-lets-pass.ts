import { correctInterceptedSets, createInterceptorUpgrade, IntSetMeanwhile } from '../bases/intercepted-sets.js'
import type { Mistake } from '../mistake.js'

class LetsPass extends IntSetMeanwhile {
  override delete(x: number): Promise<void> {
    return this.ctx.delegate.delete(x)
  }
}

export default {
  planted: 'an interceptor passes on a deletion of version 1 without deleting the colour',
  found: { kind: 'sequence', naming: /v1\.delete[^]*v2\.getColor\(\d+\) = "(red|green)"/ },
  wrong: createInterceptorUpgrade(LetsPass),
  corrected: correctInterceptedSets
} satisfies Mistake
