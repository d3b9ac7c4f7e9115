import { correctQueues, createQueueUpgrade, queueSpecificationInit } from '../bases/queue.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'the specification adds an urgent entry at the end of the old queue',
  found: { kind: 'specification', naming: /invariant[^]*does not hold after push\(.*, true\)/ },
  wrong: createQueueUpgrade(
    {},
    {
      shadows: {
        old: queueSpecificationInit.shadows.old,
        new: { ...queueSpecificationInit.shadows.new, push: (old, { args: [entry] }) => [...old, entry] }
      }
    }
  ),
  corrected: correctQueues
} satisfies Mistake
