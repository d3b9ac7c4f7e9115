import { change, defineUpgrade } from '@instar/simulator-runtime'
import v1 from './v1/app.ts'
import * as V1 from './v1/contract.ts'
import v2 from './v2/app.ts'
import * as V2 from './v2/contract.ts'

export default defineUpgrade({
  from: v1,
  to: v2,
  changes: [
    change(V1.Task, V2.Task, {
      renamed: { text: 'title' },
      up: ({ active, done }) => ({ column: done ? 'done' : active ? 'doing' : 'todo' }),
      down: ({ column }) => ({ active: column === 'doing', done: column === 'done' })
    })
  ]
})
