import { correctWaitingLists, createWaitingListsUpgrade, Groups } from '../bases/waiting-lists.js'
import type { Mistake } from '../mistake.js'

class Collates extends Groups {
  override async shows(): Promise<string[]> {
    return (await super.shows()).sort((a, b) => a.localeCompare(b, 'en'))
  }
}

export default {
  planted: 'the new class sorts names like a dictionary, and the old one by character codes',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity'], naming: /→ v\d\.shows\(\)/ },
  wrong: createWaitingListsUpgrade({ to: Collates }),
  corrected: correctWaitingLists
} satisfies Mistake
