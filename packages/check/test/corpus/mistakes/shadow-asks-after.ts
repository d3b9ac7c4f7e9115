import { correctSets, createShadowedSets, PastIntSet, v1 } from '../bases/sets.js'
import type { Mistake } from '../mistake.js'

class LooksTooLate extends PastIntSet {
  override async $insertColor({ args: [x], after }: Parameters<PastIntSet['$insertColor']>[0]) {
    if (await after.contains(x)) return []
    await this.count(1)
    return [v1.insert(x)]
  }
}

export default {
  planted: "a shadow reads the delegate's state after the call instead of before it",
  found: { kind: 'shadow', naming: /v2\.insertColor/ },
  wrong: createShadowedSets({ past: LooksTooLate }),
  corrected: correctSets
} satisfies Mistake
