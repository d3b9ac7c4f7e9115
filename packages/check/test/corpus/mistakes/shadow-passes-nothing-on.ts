import { correctCountedSets, createCountedSetUpgrades, PastColorSet } from '../bases/counted-sets.js'
import type { Mistake } from '../mistake.js'

class Silent extends PastColorSet {
  override $delete() {
    return []
  }
}

export default {
  planted: 'a shadow of version 2 returns no call for a deletion, so only the third version misses it',
  found: { kind: 'shadow', naming: /translates delete\(\d+\) to no call/ },
  wrong: createCountedSetUpgrades({ past: Silent }),
  corrected: correctCountedSets
} satisfies Mistake
