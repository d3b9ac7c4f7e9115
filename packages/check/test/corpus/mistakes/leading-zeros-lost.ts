import { accounting, rightAccounts } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping removes the leading zeros of account numbers',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity', 'transform'], naming: /"007"/ },
  wrong: accounting({ mapKey: account => account.replace(/^0+(?=\d)/, '') }),
  corrected: rightAccounts
} satisfies Mistake
