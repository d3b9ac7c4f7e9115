import { correctAccounts, createAccountsUpgrade, toLine } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping converts cents to euros and back, and loses a cent',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity'], naming: /v1\.book\(.*cents: -?\d+[^]*→ v2\.statement/ },
  wrong: createAccountsUpgrade({
    mapBooking: booking => toLine({ ...booking, cents: Math.floor((booking.cents / 100) * 100) })
  }),
  corrected: correctAccounts
} satisfies Mistake
