import { correctAccounts, createAccountsUpgrade, toLine } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping keeps only the first line of a note',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity'], naming: /note: "\w\\nb"/ },
  wrong: createAccountsUpgrade({ mapBooking: booking => toLine({ ...booking, note: booking.note?.split('\n')[0] }) }),
  corrected: correctAccounts
} satisfies Mistake
