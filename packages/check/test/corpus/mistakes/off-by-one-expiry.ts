import { correctLoans, createLoansUpgrade, NamedLoans } from '../bases/loans.js'
import type { Mistake } from '../mistake.js'

class OneTooLong extends NamedLoans {
  protected override isOpen({ until }: { until: number }): boolean {
    return until >= this.ctx.now()
  }
}

export default {
  planted: 'in the new version a loan still counts at the moment of its end',
  found: { kind: 'sequence', naming: /→ v\d\.(isLent|borrower|lend)\("(bike|boat)"/ },
  wrong: createLoansUpgrade({ to: OneTooLong }),
  corrected: correctLoans
} satisfies Mistake
