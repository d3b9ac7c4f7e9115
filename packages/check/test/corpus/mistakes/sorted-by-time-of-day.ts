import { correctAccounts, createAccountsUpgrade } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping sorts bookings by their time of day, and forgets the day',
  needs: 'another clock',
  found: { kind: ['sequence', 'identity'], naming: /\n\d{4}-\d\d-\d\d\n|begin after/ },
  wrong: createAccountsUpgrade({ mapLines: lines => lines.toSorted((a, b) => a.time.localeCompare(b.time)) }),
  corrected: correctAccounts
} satisfies Mistake
