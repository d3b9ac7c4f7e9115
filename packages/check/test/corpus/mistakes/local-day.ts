import { correctAccounts, createAccountsUpgrade, toLine } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping takes the day in the time zone of the machine instead of UTC',
  needs: 'another clock',
  found: { kind: ['sequence', 'identity'], naming: /time zone \w+\// },
  wrong: createAccountsUpgrade({
    mapBooking: booking => ({ ...toLine(booking), day: new Date(booking.atMs).toLocaleDateString('sv') })
  }),
  corrected: correctAccounts
} satisfies Mistake
