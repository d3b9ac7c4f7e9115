import { correctLoans, createLoansUpgrade, FutureNamedLoans, unknownBorrower, v2 } from '../bases/loans.js'
import type { Mistake } from '../mistake.js'

class AnswersOtherwise extends FutureNamedLoans {
  override async $lend({ args: [thing, ms] }: Parameters<FutureNamedLoans['$lend']>[0]) {
    await this.ctx.state.del(thing)
    return [v2.lend(thing, unknownBorrower, ms).answering(ms)]
  }
}

export default {
  planted: 'a shadow returns an equivalent call with a wrong result',
  found: { kind: 'shadow', naming: /lend returns another result/ },
  wrong: createLoansUpgrade({ future: AnswersOtherwise }),
  corrected: correctLoans
} satisfies Mistake
