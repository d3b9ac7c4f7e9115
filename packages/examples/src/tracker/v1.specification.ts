// `instar upgrade check` begins each random sequence of calls with the `opening` calls. It also uses them for all later versions.
import { defineCalls } from '@instar/check'
import { contract } from './v1.ts'

export default defineCalls(contract, {
  async opening(tracker) {
    const token = await tracker.logIn({ name: 'Ada Lovelace' })
    await tracker.save(token, 'a', { title: 'a typo', state: 'open', assignee: null })
  }
})
