import { correctSets, shadowedUpgrade, withSpecification } from '../bases/sets.js'
import type { Mistake } from '../mistake.js'

/** The entries that earlier attempts have written. The mistake: this variable survives a failed attempt, but the written entries do not. */
const done = new Set<string>()

export default {
  planted: 'the transform continues where it stopped, although its earlier writes are lost',
  found: { kind: 'transform', naming: /restart|again|killed|attempt/i },
  wrong: withSpecification(
    shadowedUpgrade({
      transform: async ({ oldState, futureState, newState, pastState }) => {
        let size = 0
        for await (const x of oldState.keys()) {
          size++
          if (done.has(x)) continue
          done.add(x)
          await newState.put(x, (await futureState.get(x)) ?? 'blue')
        }
        await pastState.put('size', size)
        done.clear()
      }
    })
  ),
  corrected: correctSets
} satisfies Mistake
