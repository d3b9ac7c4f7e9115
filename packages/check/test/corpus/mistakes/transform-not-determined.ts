import { correctSets, shadowedUpgrade, transform, withSpecification } from '../bases/sets.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'the transform chooses the colour of some elements at random',
  needs: 'chance',
  found: { kind: ['transform', 'identity'], naming: /upgrade to 2|transform/ },
  wrong: withSpecification(
    shadowedUpgrade({
      transform: async states => {
        await transform(states)
        // The mistake: the transform colours some uncoloured elements using `Math.random`, so its runs give different results.
        for await (const x of states.oldState.keys()) {
          if ((await states.futureState.has(x)) || Math.random() < 0.5) continue
          await states.newState.put(x, 'green')
        }
      }
    })
  ),
  corrected: correctSets
} satisfies Mistake
