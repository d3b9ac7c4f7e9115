import { correctChat, createChatUpgrade, toMessages } from '../bases/chat.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping reverses messages, which only a query with the id of a thread shows',
  needs: 'earlier results',
  found: { kind: ['sequence', 'identity'], naming: /→ v2\.read\("\w+ general"\)/ },
  wrong: createChatUpgrade({ mapRoom: (texts, room) => toMessages(texts, room).reverse() }),
  corrected: correctChat
} satisfies Mistake
