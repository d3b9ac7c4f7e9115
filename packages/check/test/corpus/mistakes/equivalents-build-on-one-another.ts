import { correctCountedSets, createCountedSetUpgrades, PastColorSet, v2 } from '../bases/counted-sets.js'
import type { Mistake } from '../mistake.js'

class ReplacesItself extends PastColorSet {
  override async $replace({ args: [x, y], after }: Parameters<PastColorSet['$replace']>[0]) {
    return [v2.delete(x), v2.insertColor(y, await after.getColor(y))]
  }
}

export default {
  planted: 'a shadow describes replacing an element by itself as a deletion and an insertion, although nothing changes',
  found: { kind: 'shadow', naming: /replace\((\d+), \1\)/ },
  wrong: createCountedSetUpgrades({ past: ReplacesItself }),
  corrected: correctCountedSets
} satisfies Mistake
