import { correctWaitingLists, createWaitingListsUpgrade, readAllLists } from '../bases/waiting-lists.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a transform takes the text before the first colon of a key as the name',
  needs: 'edge cases',
  found: { kind: 'identity', naming: /"\w+:b"/ },
  wrong: createWaitingListsUpgrade({
    collect: async state =>
      new Map([...(await readAllLists(state))].map(([show, guests]) => [show.split(':')[0] ?? '', guests]))
  }),
  corrected: correctWaitingLists
} satisfies Mistake
