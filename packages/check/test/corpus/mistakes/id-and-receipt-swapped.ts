import { correctJobs, createJobsUpgrade, PastJobs } from '../bases/jobs.js'
import type { Mistake } from '../mistake.js'

class Swaps extends PastJobs {
  override finish(receipt: string, id: string): Promise<void> {
    return super.finish(id, receipt)
  }
}

export default {
  planted: 'a simulation object passes on two values of an earlier result in the wrong order',
  needs: 'earlier results',
  found: { kind: ['sequence', 'shadow'], naming: /→ v1\.finish\(.*"job-/ },
  wrong: createJobsUpgrade({ past: Swaps }),
  corrected: correctJobs
} satisfies Mistake
