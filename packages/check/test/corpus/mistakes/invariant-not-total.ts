import { correctQueues, createQueueUpgrade, queueSpecificationInit } from '../bases/queue.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'the invariant throws if there is no first entry',
  found: { kind: 'specification', naming: /invariant of Queue → UrgentQueue is not total/ },
  wrong: createQueueUpgrade(
    {},
    {
      invariant: (old, next) => {
        const first = old[0]?.length ?? raise()
        return first >= 0 ? queueSpecificationInit.invariant(old, next) : 'no length'
      }
    }
  ),
  corrected: correctQueues
} satisfies Mistake

function raise(): never {
  throw new RangeError('there is no first entry')
}
