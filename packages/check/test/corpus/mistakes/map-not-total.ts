import { correctQueues, createQueueUpgrade, queueSpecificationInit } from '../bases/queue.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'the mapping function of the specification fails for an empty queue',
  found: { kind: 'specification', naming: /map of \[\][^]*not total/ },
  wrong: createQueueUpgrade(
    {},
    {
      map: old => {
        if (old.length === 0) throw new RangeError('nothing to map')
        return queueSpecificationInit.map(old)
      }
    }
  ),
  corrected: correctQueues
} satisfies Mistake
