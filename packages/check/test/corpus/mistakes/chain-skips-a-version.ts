import { omitUndefined } from '@instar/formats'
import { defineUpgrade } from '@instar/simulator-runtime'
import { correctCountedSets } from '../bases/counted-sets.js'
import { intSet } from '../bases/sets.js'
import type { Mistake, UpgradeUnderTest } from '../mistake.js'

function skipping({ versions, specifications }: UpgradeUnderTest): UpgradeUnderTest {
  const [first, second, third] = versions
  if (second === undefined || third?.instar !== 'upgrade') throw new TypeError('there are three versions')
  const transform = third.transform
  const skips = defineUpgrade({ from: intSet, to: third.to, ...omitUndefined({ transform }) })
  return { versions: [first, second, skips], specifications: specifications.slice(0, 1) }
}

export default {
  planted: 'the third version upgrades from the first instead of the second',
  found: { kind: 'load', naming: /ColorSet|version 3/ },
  wrong: skipping(correctCountedSets),
  corrected: correctCountedSets
} satisfies Mistake
