import { correctAccounts, createAccountsUpgrade, toLine } from '../bases/accounts.js'
import type { Mistake } from '../mistake.js'

function toUtc(date: Date): number {
  const localMs = date.getTime() - date.getTimezoneOffset() * 60_000
  return localMs + new Date(date.getFullYear(), 0).getTimezoneOffset() * 60_000
}

export default {
  planted: 'a mapping assumes that a time zone has the same offset all year',
  needs: 'another clock',
  found: { kind: ['sequence', 'identity'], naming: /time zone (America|Europe|Australia)\// },
  wrong: createAccountsUpgrade({ mapBooking: booking => toLine({ ...booking, atMs: toUtc(new Date(booking.atMs)) }) }),
  corrected: correctAccounts
} satisfies Mistake
