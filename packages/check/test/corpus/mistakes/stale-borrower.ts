import { correctLoans, createLoansUpgrade, FutureNamedLoans, unknownBorrower, v2 } from '../bases/loans.js'
import type { Mistake } from '../mistake.js'

class KeepsTheName extends FutureNamedLoans {
  override async $lend({ args: [thing, ms], result: until }: Parameters<FutureNamedLoans['$lend']>[0]) {
    return [v2.lend(thing, unknownBorrower, ms).answering(until)]
  }
}

export default {
  planted: 'the borrower of an expired loan is not deleted, so the next loan of version 1 gets it',
  found: { kind: 'sequence', naming: /v1\.lend[^]*v2\.borrower\("(bike|boat)"\) = "(?!somebody)/ },
  wrong: createLoansUpgrade({ future: KeepsTheName }),
  corrected: correctLoans
} satisfies Mistake
