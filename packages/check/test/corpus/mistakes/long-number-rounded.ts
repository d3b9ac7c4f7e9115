import { correctAccounts, createAccountsUpgrade } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping converts account numbers to numbers, which are not exact beyond 2^53',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity', 'transform'], naming: /"9007199254740993"/ },
  wrong: createAccountsUpgrade({ mapKey: account => (/^[1-9]\d*$/.test(account) ? String(Number(account)) : account) }),
  corrected: correctAccounts
} satisfies Mistake
