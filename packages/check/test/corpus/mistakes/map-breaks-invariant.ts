import { correctQueues, createQueueUpgrade } from '../bases/queue.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'the mapping function of the specification reverses the queue',
  found: { kind: 'specification', naming: /invariant of Queue → UrgentQueue does not hold after map/ },
  wrong: createQueueUpgrade({}, { map: old => ({ urgent: [], others: old.toReversed() }) }),
  corrected: correctQueues
} satisfies Mistake
