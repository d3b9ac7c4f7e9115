import { queues, rightQueues, UrgentQueue } from '../bases/queue.js'
import type { Mistake } from '../mistake.js'

/** The entry that is being removed. The author keeps it in this variable, so that queries still return it. */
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
  wrong: queues({ to: ShowsWhatIsInHand }),
  corrected: rightQueues
} satisfies Mistake
