import { Disallowed } from '@instar/simulator-runtime'
import { correctInterceptedSets, createInterceptorUpgrade, IntSetMeanwhile } from '../bases/intercepted-sets.js'
import type { Mistake } from '../mistake.js'

class Refuses extends IntSetMeanwhile {
  override delete(x: number): Promise<void> {
    if (x === 10) throw new Disallowed('version 2 still needs it')
    return super.delete(x)
  }
}

export default {
  planted: 'an interceptor refuses a call of the running version, so it is withdrawn and the object answers',
  found: { kind: 'simulation', naming: /v1\.delete\(10\)[^]*Refuses\.delete .* threw: version 2 still needs it/ },
  wrong: createInterceptorUpgrade(Refuses),
  corrected: correctInterceptedSets
} satisfies Mistake
