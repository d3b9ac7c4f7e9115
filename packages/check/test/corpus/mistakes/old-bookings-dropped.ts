import { correctAccounts, createAccountsUpgrade } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping keeps only the last 100 bookings of an account',
  needs: 'a large state',
  found: { kind: ['sequence', 'identity'], naming: /begin after \d{2,} commands/ },
  wrong: createAccountsUpgrade({ mapLines: lines => lines.slice(-100) }),
  corrected: correctAccounts
} satisfies Mistake
