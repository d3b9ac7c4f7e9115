import { correctChat, createChatUpgrade, PastRooms } from '../bases/chat.js'
import type { Mistake } from '../mistake.js'

class Ignores extends PastRooms {
  override async $reply(call: Parameters<PastRooms['$reply']>[0]) {
    const [thread] = call.args
    if (!thread.endsWith(' general')) return []
    return super.$reply(call)
  }
}

export default {
  planted: 'a shadow ignores replies in all threads but the general one',
  needs: 'earlier results',
  found: { kind: 'shadow', naming: /→ v2\.reply\("\w+ #\d+"/ },
  wrong: createChatUpgrade({ past: Ignores }),
  corrected: correctChat
} satisfies Mistake
