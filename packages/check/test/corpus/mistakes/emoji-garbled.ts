import { correctAccounts, createAccountsUpgrade, toLine } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a mapping stores notes with one byte for each character',
  needs: 'edge cases',
  found: { kind: ['sequence', 'identity'], naming: /note: "\w(😀|e\\u0301)/ },
  wrong: createAccountsUpgrade({
    mapBooking: booking =>
      toLine({ ...booking, note: booking.note && Buffer.from(booking.note, 'latin1').toString('latin1') })
  }),
  corrected: correctAccounts
} satisfies Mistake
