import { v1 } from '../bases/sets.js'
import { correctTwinSets, createTwinSets, PastNumbers } from '../bases/twin-sets.js'
import type { Mistake } from '../mistake.js'

class SaysAndDoesNot extends PastNumbers {
  override async $insertColor({ args: [x] }: Parameters<PastNumbers['$insertColor']>[0]) {
    return [v1.insert(x)]
  }
}

export default {
  planted: 'the shadow of a twin returns the right call, but does not change its own state',
  found: { kind: 'sequence', naming: /v2\.insertColor[^]*v1\.(contains\(\d+\) = false|size\(\) = 0)/ },
  wrong: createTwinSets({ past: SaysAndDoesNot }),
  corrected: correctTwinSets
} satisfies Mistake
