import { change, defineUpgrade } from '@instar/simulator-runtime'
import v2, * as V2 from './v2.ts'
import v3, * as V3 from './v3.ts'

export default defineUpgrade({
  from: v2,
  to: v3,
  changes: [change(V2.Issue, V3.Issue, { renamed: { title: 'summary' } })]
})
