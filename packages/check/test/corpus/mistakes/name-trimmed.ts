import { correctAccounts, createAccountsUpgrade } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping trims names, and the new class does not',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity', 'transform'], naming: /"( \w|\w )"/ },
  wrong: createAccountsUpgrade({ mapKey: account => account.trim() }),
  corrected: correctAccounts
} satisfies Mistake
