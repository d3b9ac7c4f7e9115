import { accounting, rightAccounts } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping assigns all bookings of an account to its first caller',
  needs: 'several callers',
  found: { kind: ['sequence', 'identity'], naming: /called by (second|third)-caller/ },
  wrong: accounting({ mapLines: lines => lines.map(line => ({ ...line, by: lines[0]?.by ?? line.by })) }),
  corrected: rightAccounts
} satisfies Mistake
