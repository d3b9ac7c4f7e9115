import { accounting, rightAccounts } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping trims names, and the new class does not',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity', 'transform'], naming: /"( \w|\w )"/ },
  wrong: accounting({ mapKey: account => account.trim() }),
  corrected: rightAccounts
} satisfies Mistake
