import { correctWaitingLists, createWaitingListsUpgrade, PastSeats } from '../bases/waiting-lists.js'
import type { Mistake } from '../mistake.js'

class Lowers extends PastSeats {
  override join(show: string, guest: string): Promise<void> {
    return super.join(show, guest.toLowerCase())
  }
}

export default {
  planted: 'one version writes e-mail addresses in lower case, and the other does not',
  needs: 'edge cases',
  found: { kind: 'shadow', naming: /v1\.join\(".+", "A/ },
  wrong: createWaitingListsUpgrade({ past: Lowers }),
  corrected: correctWaitingLists
} satisfies Mistake
