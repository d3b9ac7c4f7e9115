import { change, defineUpgrade } from '@instar/simulator-runtime'
import v3, * as V3 from './v3.ts'
import v4, * as V4 from './v4.ts'

export default defineUpgrade({
  from: v3,
  to: v4,
  changes: [
    change(V3.Person, V4.Person, {
      up: ({ name }) => {
        const [given = '', ...others] = name.split(' ')
        return { given, family: others.join(' ') }
      },
      down: ({ given, family }) => ({ name: `${given} ${family}`.trim() })
    })
  ]
})
