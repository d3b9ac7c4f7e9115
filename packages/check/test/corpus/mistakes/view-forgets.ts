import { correctQueues, createQueueUpgrade, queueSpecificationInit } from '../bases/queue.js'
import type { Mistake } from '../mistake.js'

const { views } = queueSpecificationInit

export default {
  planted: 'a view of the specification does not contain which entries are urgent',
  found: { kind: 'specification', naming: /views\.new loses data: .*v2\.waiting\(\)/ },
  wrong: createQueueUpgrade(
    {},
    {
      views: {
        old: views.old,
        new: {
          read: async state => {
            const { urgent, others } = await views.new.read(state)
            return { urgent: [], others: [...urgent, ...others] }
          },
          write: views.new.write
        }
      }
    }
  ),
  corrected: correctQueues
} satisfies Mistake
