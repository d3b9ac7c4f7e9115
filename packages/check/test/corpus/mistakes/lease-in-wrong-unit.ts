import { correctJobsPatch, createJobsPatch, Jobs } from '../bases/jobs.js'
import type { Mistake } from '../mistake.js'

class Slow extends Jobs {
  protected override readonly leaseMs = 10 * 3_600_000
}

export default {
  planted: 'a patch lets leases last ten hours instead of ten minutes',
  needs: 'another clock',
  found: { kind: 'sequence', naming: /→ v\d\.take\(\)/ },
  wrong: createJobsPatch(Slow),
  corrected: correctJobsPatch
} satisfies Mistake
