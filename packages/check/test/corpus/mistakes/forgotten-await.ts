import { correctQueues, createQueueUpgrade, FutureQueue } from '../bases/queue.js'
import type { Mistake } from '../mistake.js'

class DoesNotWait extends FutureQueue {
  override async push(entry: string, isUrgent: boolean): Promise<void> {
    super.push(entry, isUrgent).catch(() => undefined)
  }
}

export default {
  planted: 'a call of the delegate is not awaited, so its result is unknown',
  found: { kind: 'type', naming: /v2\.push[^]*still running/ },
  wrong: createQueueUpgrade({ future: DoesNotWait }),
  corrected: correctQueues
} satisfies Mistake
