// `instar upgrade check` begins each history with these calls. They serve all later versions too.
import { defineCalls } from '@instar/check'
import { contract } from './v1.ts'

export default defineCalls(contract, {
  async opening(tracker) {
    const token = await tracker.logIn({ name: 'Ada Lovelace' })
    await tracker.save(token, 'a', { title: 'a typo', state: 'open', assignee: null })
  }
})
