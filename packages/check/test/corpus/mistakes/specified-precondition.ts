import { correctQueues, createQueueUpgrade, queueSpecificationInit } from '../bases/queue.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a specified shadow throws for an empty queue, although the call itself accepts it',
  found: { kind: 'specification', naming: /shadows\.old\.take[^]*threw although take\(\) was executed/ },
  wrong: createQueueUpgrade(
    {},
    {
      shadows: {
        ...queueSpecificationInit.shadows,
        old: {
          ...queueSpecificationInit.shadows.old,
          take: (next, call) => {
            if (next.urgent.length + next.others.length === 0) throw new RangeError('nothing to take')
            return queueSpecificationInit.shadows.old.take(next, call)
          }
        }
      }
    }
  ),
  corrected: correctQueues
} satisfies Mistake
