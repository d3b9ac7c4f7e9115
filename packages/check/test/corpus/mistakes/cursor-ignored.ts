import { correctJobs, createJobsUpgrade, FutureLeases } from '../bases/jobs.js'
import type { Mistake } from '../mistake.js'

class FirstPage extends FutureLeases {
  override list() {
    return super.list(null)
  }
}

export default {
  planted: 'a simulation object always returns the first page',
  needs: 'earlier results',
  found: { kind: ['sequence', 'identity'], naming: /→ v2\.list\(\{ after: "job-/ },
  wrong: createJobsUpgrade({ future: FirstPage }),
  corrected: correctJobs
} satisfies Mistake
