import { correctTwinSets, createTwinSets } from '../bases/twin-sets.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'the mapping of a twin fails for numbers with two digits',
  found: { kind: 'transform', naming: /the mapping of "\d\d+" failed: a number of two digits/ },
  wrong: createTwinSets({
    map: async ({ key }, { newState }) => {
      if (key.length > 1) throw new RangeError('a number of two digits')
      await newState.put(key, 'blue')
    }
  }),
  corrected: correctTwinSets
} satisfies Mistake
