import { centsMax, correctAccounts, createAccountsUpgrade, PastAccounts } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

class Careful extends PastAccounts {
  override $book(call: Parameters<PastAccounts['$book']>[0]) {
    if (call.args[1].cents >= centsMax) throw new RangeError('too much')
    return super.$book(call)
  }
}

export default {
  planted: 'a shadow throws for the largest allowed amount',
  needs: 'edge cases',
  found: {
    kind: 'simulation',
    naming: /cents: 5000000000[^]*Careful\.\$book in the past simulation object of version 1 threw: too much/
  },
  wrong: createAccountsUpgrade({ past: Careful }),
  corrected: correctAccounts
} satisfies Mistake
