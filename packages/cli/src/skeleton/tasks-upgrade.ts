// The upgrade from version 1 to version 2. Peers upgrade one after the other, so for a while callers use both versions.
//
// Say how each type has changed. Instar then translates the calls of both versions, converts the stored data, and can roll back.
import { change, defineUpgrade } from '@instar/simulator-runtime'
import v2, * as V2 from './tasks-v2.ts'
import v1, * as V1 from './tasks.ts'

export default defineUpgrade({
  from: v1,
  to: v2,
  changes: [
    change(V1.Task, V2.Task, {
      renamed: { title: 'summary' },
      // `up` converts an old task to a new one, and `down` does the reverse. Each returns only the fields that it computes.
      up: ({ done }) => ({ state: done ? 'done' : 'open' }),
      down: ({ state }) => ({ done: state === 'done' })
    })
  ],
  // The sublevel (key prefix) `tasks` of the state holds values of this type. All other entries are copied unchanged.
  stored: { tasks: V1.Task }
})
