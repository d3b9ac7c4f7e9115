import { correctSets, shadowedUpgrade, withSpecification } from '../bases/sets.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'the transform ignores the state of the future simulation object',
  found: { kind: 'identity', naming: /upgrade to 2[^]*v2\.getColor\(\d+\) = "blue"/ },
  wrong: withSpecification(
    shadowedUpgrade({
      transform: async ({ oldState, newState, pastState }) => {
        let size = 0
        for await (const x of oldState.keys()) {
          await newState.put(x, 'blue')
          size++
        }
        await pastState.put('size', size)
      }
    })
  ),
  corrected: correctSets
} satisfies Mistake
