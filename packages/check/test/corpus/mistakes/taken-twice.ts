import { correctQueues, createQueueUpgrade, FutureQueue } from '../bases/queue.js'
import type { Mistake } from '../mistake.js'

class TriesAgain extends FutureQueue {
  override async take(): Promise<string | null> {
    const taken = await this.ctx.delegate.take()
    // The mistake: the empty string is a valid entry, but `||` treats it as a missing one.
    return taken || this.ctx.delegate.take()
  }
}

export default {
  planted: 'an empty answer is taken for a missing one, so the command runs again and takes two entries',
  found: { kind: ['shadow', 'sequence'], naming: /→ v2\.take\(\)/ },
  wrong: createQueueUpgrade({ future: TriesAgain }),
  corrected: correctQueues
} satisfies Mistake
