import { correctJobs, createJobsUpgrade, FutureLeases, type Lease } from '../bases/jobs.js'
import type { Mistake } from '../mistake.js'

class OwnReceipts extends FutureLeases {
  override async take(): Promise<Lease | null> {
    const lease = await super.take()
    if (lease !== null) await this.ctx.state.put(lease.receipt, true)
    return lease
  }

  override async complete({ id, receipt }: Lease): Promise<void> {
    return super.complete({ id, receipt: (await this.ctx.state.has(receipt)) ? receipt : 'unknown' })
  }
}

export default {
  planted: 'a simulation object accepts only the receipts that were returned at its own version',
  needs: 'earlier results',
  found: { kind: ['sequence', 'shadow'], naming: /\.take\(\)[^]*→ v2\.complete\(\{ id: "job-/ },
  wrong: createJobsUpgrade({ future: OwnReceipts }),
  corrected: correctJobs
} satisfies Mistake
