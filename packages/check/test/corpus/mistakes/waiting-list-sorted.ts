import { mapValues } from '../bases/entries-view.js'
import { allLists, rightWaitingLists, waitingLists } from '../bases/waiting-lists.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a transform sorts a waiting list by name',
  needs: 'edge cases',
  found: { kind: 'identity', naming: /upgrade to 2[^]*→ v\d\.waiting/ },
  wrong: waitingLists({ collect: async state => mapValues(await allLists(state), guests => guests.toSorted()) }),
  corrected: rightWaitingLists
} satisfies Mistake
