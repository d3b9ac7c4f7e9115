import { correctWaitingLists, createWaitingListsUpgrade } from '../bases/waiting-lists.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a transform relies on the order of keys, in which place 10 comes before place 2',
  needs: 'a large state',
  found: { kind: 'identity', naming: /upgrade to 2[^]*→ v\d\.waiting/ },
  wrong: createWaitingListsUpgrade({
    collect: async state => {
      const lists = new Map<string, string[]>()
      for await (const [key, guest] of state.iterator<string, string>()) {
        const show = key.slice(0, key.lastIndexOf(':'))
        lists.set(show, [...(lists.get(show) ?? []), guest])
      }
      return lists
    }
  }),
  corrected: correctWaitingLists
} satisfies Mistake
