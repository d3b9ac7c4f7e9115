import { correctWaitingLists, createWaitingListsUpgrade, groupGuestsByShow } from '../bases/waiting-lists.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a transform reads only the first 1,000 entries',
  needs: 'a large state',
  found: { kind: ['identity', 'type'], naming: /begin after \d{3,} commands/ },
  wrong: createWaitingListsUpgrade({
    collect: async state => groupGuestsByShow(await state.iterator<string, string>({ limit: 1000 }).all())
  }),
  corrected: correctWaitingLists
} satisfies Mistake
