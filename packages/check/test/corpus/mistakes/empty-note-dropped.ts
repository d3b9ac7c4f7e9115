import { accounting, rightAccounts, toLine } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping treats an empty note as no note',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity'], naming: /note: ""/ },
  wrong: accounting({ mapBooking: ({ note, ...rest }) => toLine(note ? { ...rest, note } : rest) }),
  corrected: rightAccounts
} satisfies Mistake
