import { correctAccounts, createAccountsUpgrade } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping keeps only one of the bookings with the same time',
  needs: 'another clock',
  found: { kind: ['sequence', 'identity'], naming: /(\d\d:\S+) +v\d\.book[^]*\1 +v\d\.book/ },
  wrong: createAccountsUpgrade({
    mapLines: lines => [...new Map(lines.map(line => [line.day + line.time, line])).values()]
  }),
  corrected: correctAccounts
} satisfies Mistake
