// These tests run the real core and the real scheduler in simulated time. A schedule and a limit must not wait for each other.
import { toLocalTime, type Strategy } from '@instar/formats'
import { evaluate } from '@instar/scheduler'
import { describe, expect, it } from 'vitest'
import { Cluster, replicatedProgramFields } from '../../packages/core/test/cluster.js'
import { classUpgrade, repairDescriptor } from '../../packages/formats/test/descriptors.js'
import type { SimulationOptions } from '../../packages/core/test/simulation.js'

const real: Partial<SimulationOptions> = {
  evaluate: ({ schedule, inputs }) => evaluate(schedule.strategy, inputs, toLocalTime)
}
/** Schedules skip a peer after ten minutes, which must not be needed here. */
const soonMs = 180_000

describe.for<Strategy>([
  { type: 'waves' },
  { type: 'rolling', maxUnavailable: 1 },
  { type: 'canary', stages: [{ percent: 1 }] }
])('with the schedule $type', strategy => {
  const schedule = { ...classUpgrade(2).schedule, strategy }

  it.for([0, 1, 2])('a release reaches member %i, which is unready, and then the others', index => {
    const cluster = new Cluster({
      ...real,
      faults: { member: peer => (peer.index === index && peer.state.running === 1 ? 'unready' : undefined) }
    })
    cluster.release({ schedule })
    cluster.finish()
    expect(cluster.downMax).toBe(1)
    expect(cluster.nowMs).toBeLessThan(soonMs)
  })

  it.for([0, 1, 2])('a repair reaches member %i, which holds the slot, and then the others', index => {
    const cluster = new Cluster(real)
    cluster.release({ schedule: { ...schedule, strategy: { type: 'manual' } }, stableMs: 3_600_000 })
    cluster.pass(5000)
    cluster.peers[index]!.input({ fact: 'operator', word: 'approve', version: 2 })
    cluster.run(() => cluster.running().includes(2))
    cluster.publish(repairDescriptor(cluster.log, 1, () => ({ ...replicatedProgramFields(3), schedule })))
    cluster.finish()
    expect(cluster.downMax).toBe(1)
    expect(cluster.nowMs).toBeLessThan(soonMs)
  })
})
