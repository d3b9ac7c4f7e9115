import { correctSets, createShadowedSets, PastIntSet, v1 } from '../bases/sets.js'
import type { Mistake } from '../mistake.js'

class CountsTwice extends PastIntSet {
  override async $insertColor({ args: [x] }: Parameters<PastIntSet['$insertColor']>[0]) {
    await this.count(1)
    return [v1.insert(x)]
  }
}

export default {
  planted: 'a shadow counts an element that was already in the set',
  found: { kind: 'sequence', naming: /v1\.size\(\) = / },
  wrong: createShadowedSets({ past: CountsTwice }),
  corrected: correctSets
} satisfies Mistake
