import { correctAccounts, createAccountsUpgrade, toLine } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping cuts the last letter off a note of the largest allowed length',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity'], naming: /note: "\w{140}"/ },
  wrong: createAccountsUpgrade({ mapBooking: booking => toLine({ ...booking, note: booking.note?.slice(0, 139) }) }),
  corrected: correctAccounts
} satisfies Mistake
