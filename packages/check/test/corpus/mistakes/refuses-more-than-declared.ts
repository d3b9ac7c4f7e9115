import { Disallowed } from '@instar/simulator-runtime'
import { correctQueues, createQueueUpgrade, FutureQueue } from '../bases/queue.js'
import type { Mistake } from '../mistake.js'

class RefusesTooMuch extends FutureQueue {
  override push(entry: string, isUrgent: boolean): Promise<void> {
    if (entry === '') throw new Disallowed('version 1 can do nothing with an empty entry')
    return super.push(entry, isUrgent)
  }
}

export default {
  planted: 'a simulation object refuses a call that the specification requires it to serve',
  found: { kind: 'disallow', naming: /v2\.push\("", false\)/ },
  wrong: createQueueUpgrade({ future: RefusesTooMuch }),
  corrected: correctQueues
} satisfies Mistake
