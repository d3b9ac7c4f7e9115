import { correctAccounts, createAccountsUpgrade, toLine } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping treats an empty note as no note',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity'], naming: /note: ""/ },
  wrong: createAccountsUpgrade({ mapBooking: ({ note, ...rest }) => toLine(note ? { ...rest, note } : rest) }),
  corrected: correctAccounts
} satisfies Mistake
