import { correctQueues, createQueueUpgrade, FutureQueue } from '../bases/queue.js'
import type { Mistake } from '../mistake.js'

class DropsRepetitions extends FutureQueue {
  override async push(entry: string, isUrgent: boolean): Promise<void> {
    if ((await this.waiting()).at(-1) === entry) return
    return super.push(entry, isUrgent)
  }
}

export default {
  planted: 'a simulation object drops an equal call because it takes it for a retry, which sessions already handle',
  found: { kind: 'shadow', naming: /translates push\(".*", \w+\) to no call/ },
  wrong: createQueueUpgrade({ future: DropsRepetitions }),
  corrected: correctQueues
} satisfies Mistake
