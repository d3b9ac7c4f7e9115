import { correctLoans, createLoansUpgrade, FutureNamedLoans } from '../bases/loans.js'
import type { Mistake } from '../mistake.js'

class ReadsTheClock extends FutureNamedLoans {
  override async lend(...[thing, borrower, ms]: Parameters<FutureNamedLoans['lend']>): Promise<number> {
    await super.lend(thing, borrower, ms)

    return Date.now() + ms
  }
}

export default {
  planted: 'a simulation object reads the clock of the machine instead of the time of the request',
  found: { kind: 'sequence', naming: /v2\.lend/ },
  wrong: createLoansUpgrade({ future: ReadsTheClock }),
  corrected: correctLoans
} satisfies Mistake
