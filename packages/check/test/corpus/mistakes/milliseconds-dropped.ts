import { correctAccounts, createAccountsUpgrade, toLine } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping rounds times to seconds',
  needs: 'another clock',
  found: { kind: ['sequence', 'identity'], naming: /:\d\d\.\d{3} +v1\.book/ },
  wrong: createAccountsUpgrade({
    mapBooking: booking => toLine({ ...booking, atMs: Math.floor(booking.atMs / 1000) * 1000 })
  }),
  corrected: correctAccounts
} satisfies Mistake
