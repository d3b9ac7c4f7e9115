import { correctQueues, createQueueUpgrade } from '../bases/queue.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'the transform reads keys as if they were sorted as numbers, but 10 comes before 5',
  found: { kind: 'identity', naming: /upgrade to 2[^]*waiting\(\)/ },
  wrong: createQueueUpgrade({
    transform: async ({ oldState, newState }) => {
      const others = await oldState.values<string, string>().all()
      if (others.length > 0) await newState.put('waiting', { urgent: [], others })
    }
  }),
  corrected: correctQueues
} satisfies Mistake
