import { correctAccounts, createAccountsUpgrade } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping removes the leading zeros of account numbers',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity', 'transform'], naming: /"007"/ },
  wrong: createAccountsUpgrade({ mapKey: account => account.replace(/^0+(?=\d)/, '') }),
  corrected: correctAccounts
} satisfies Mistake
