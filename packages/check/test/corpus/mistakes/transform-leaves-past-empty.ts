import { correctSets, shadowedUpgrade, withSpecification } from '../bases/sets.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'the transform writes nothing for the past simulation object',
  found: { kind: 'identity', naming: /upgrade to 2[^]*v1\.size\(\) = 0/ },
  wrong: withSpecification(
    shadowedUpgrade({
      transform: async ({ oldState, futureState, newState }) => {
        for await (const x of oldState.keys()) await newState.put(x, (await futureState.get(x)) ?? 'blue')
      }
    })
  ),
  corrected: correctSets
} satisfies Mistake
