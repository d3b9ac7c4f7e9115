import { listsOf, rightWaitingLists, waitingLists } from '../bases/waiting-lists.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a transform reads only the first 1,000 entries',
  needs: 'a large state',
  found: { kind: ['identity', 'type'], naming: /begin after \d{3,} commands/ },
  wrong: waitingLists({ collect: async state => listsOf(await state.iterator<string, string>({ limit: 1000 }).all()) }),
  corrected: rightWaitingLists
} satisfies Mistake
