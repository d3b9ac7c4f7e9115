import { correctAccounts, createAccountsUpgrade, toLine } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping cuts amounts to 32 bits',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity'], naming: /cents: -?\d{10}/ },
  wrong: createAccountsUpgrade({ mapBooking: booking => toLine({ ...booking, cents: booking.cents | 0 }) }),
  corrected: correctAccounts
} satisfies Mistake
