import { correctAccounts, createAccountsUpgrade } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping assigns all bookings of an account to its first caller',
  needs: 'several callers',
  found: { kind: ['sequence', 'identity'], naming: /called by (second|third)-caller/ },
  wrong: createAccountsUpgrade({ mapLines: lines => lines.map(line => ({ ...line, by: lines[0]?.by ?? line.by })) }),
  corrected: correctAccounts
} satisfies Mistake
