import type { Colour } from '../bases/sets.js'
import { correctTwinSets, createTwinSets } from '../bases/twin-sets.js'
import type { Mistake } from '../mistake.js'

const colours: readonly Colour[] = ['blue', 'red', 'green']
let mapped = 0

export default {
  planted:
    'the mapping of a twin counts its calls in a module variable, so mapping an entry again gives another result',
  found: { kind: ['sequence', 'identity', 'transform'], naming: /v2\.getColor\(\d+\) = "(red|green)"|mapping/ },
  wrong: createTwinSets({
    map: ({ key }, { newState }) => newState.put(key, colours[mapped++ % 3] ?? 'blue')
  }),
  corrected: correctTwinSets
} satisfies Mistake
