import { correctQueues, createQueueUpgrade, UrgentQueue } from '../bases/queue.js'
import type { Mistake } from '../mistake.js'

/** The entry that `take` is removing. The mistake: the author keeps it in this module variable, so that concurrent queries still return it. */
let inHand: readonly string[] = []

class ShowsWhatIsInHand extends UrgentQueue {
  override async take(): Promise<string | null> {
    inHand = (await super.waiting()).slice(0, 1)
    try {
      return await super.take()
    } finally {
      inHand = []
    }
  }

  override async waiting(): Promise<string[]> {
    const before = inHand
    return [...before, ...(await super.waiting())]
  }
}

export default {
  planted: 'a query reads a variable that a running command has set, and returns an entry twice',
  found: { kind: 'interleaving', naming: /beside it, v[12]\.waiting\(\)/ },
  wrong: createQueueUpgrade({ to: ShowsWhatIsInHand }),
  corrected: correctQueues
} satisfies Mistake
