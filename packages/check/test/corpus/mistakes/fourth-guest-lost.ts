import { mapValues } from '../bases/entries-view.js'
import { correctWaitingLists, createWaitingListsUpgrade, readAllLists } from '../bases/waiting-lists.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a transform keeps only three guests of each list',
  needs: 'edge cases',
  found: { kind: 'identity', naming: /upgrade to 2[^]*→ v\d\.waiting/ },
  wrong: createWaitingListsUpgrade({
    collect: async state => mapValues(await readAllLists(state), guests => guests.slice(0, 3))
  }),
  corrected: correctWaitingLists
} satisfies Mistake
