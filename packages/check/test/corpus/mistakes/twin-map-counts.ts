import { correctTwinSets, createTwinSets } from '../bases/twin-sets.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'the mapping writes the same key for several old entries',
  found: { kind: 'transform', naming: /the entries "\d+" and "\d+" write the same key of the new state/ },
  wrong: createTwinSets({
    map: async ({ key }, { newState }) => {
      await newState.put(key, 'blue')
      await newState.sublevel('counts').put('blue', 1)
    }
  }),
  corrected: correctTwinSets
} satisfies Mistake
