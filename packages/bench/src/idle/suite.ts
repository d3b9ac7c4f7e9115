import { compareWithBaselines } from '../measurement/measurement.js'
import { labelAsOtherBuild } from '../other-build.js'
import type { BenchmarkSuite, BenchmarkSuiteContext } from '../suite.js'
import { IdleFleet, peerLossMetricUnits } from './idle-fleet.js'

const minute = 60_000

export const idleSuite: BenchmarkSuite = {
  name: 'idle',
  summary: 'the bytes of an idle peer, and the time until all members know that one has stopped or died',
  async run(context) {
    const { quick, peers = quick ? [6] : [10], against } = context
    if (Math.min(...peers) < 5) throw new Error('This suite ends three peers: choose at least 5 --peers.')
    for (const count of peers) {
      const fleets: IdleFleet[] = []
      try {
        for (const clone of against === undefined ? [undefined] : [undefined, against]) {
          fleets.push(await IdleFleet.create(clone, context))
          await fleets.at(-1)?.start(count)
        }
        await measure(context, fleets, count)
      } finally {
        await Promise.all(fleets.map(fleet => fleet.stop()))
      }
    }
  }
}

/** Measures all builds at the same time, because idle peers do not compete for the processor. */
async function measure(context: BenchmarkSuiteContext, fleets: readonly IdleFleet[], count: number): Promise<void> {
  const { quick, only, report } = context
  function show(name: string, units: Record<string, string>, results: ReadonlyArray<Record<string, number>>): void {
    const samples = new Map(results.map((sample, i) => [i === 0 ? name : 'other build', [sample]]))
    const caseOf = (subject: string) => (subject === name ? name : labelAsOtherBuild(name))
    compareWithBaselines({ suite: 'idle', samples, units, baselines: ['other build'], caseOf }).forEach(report)
  }
  if (only?.test('bytes') ?? true) {
    const spanMs = quick ? minute : 3 * minute
    const idle = await Promise.all(fleets.map(fleet => fleet.measureIdle(quick ? minute / 2 : 2 * minute, spanMs)))
    show(`bytes, ${count} real peers`, { sent: 'MB/day', connections: 'per peer' }, idle)
  }
  if (only?.test('losses') ?? true)
    show(
      `losses, ${count} real peers`,
      peerLossMetricUnits,
      await Promise.all(fleets.map(fleet => fleet.measureLossDetection()))
    )
}
