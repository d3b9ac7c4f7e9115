import { correctJobs, createJobsUpgrade } from '../bases/jobs.js'
import type { Mistake } from '../mistake.js'

export default {
  planted: 'a transform drops the receipts, so a job that was taken before the upgrade cannot be finished',
  needs: 'earlier results',
  found: { kind: ['sequence', 'shadow'], naming: /take\(\)[^]*upgrade to 2[^]*receipt is not valid/ },
  wrong: createJobsUpgrade({ transformJob: ({ receipt: _, ...rest }) => rest }),
  corrected: correctJobs
} satisfies Mistake
