import { correctAccounts, createAccountsUpgrade } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping composes the accents in names, and the new class does not',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity', 'transform'], naming: /e\\u0301/ },
  wrong: createAccountsUpgrade({ mapKey: account => account.normalize() }),
  corrected: correctAccounts
} satisfies Mistake
