import { freemem } from 'node:os'
import { measureSelectedCases } from '../measurement/cases.js'
import { compareWithBaselines } from '../measurement/measurement.js'
import { labelAsOtherBuild } from '../other-build.js'
import type { BenchmarkSuite } from '../suite.js'
import { fleetMetricUnits, measureFleet } from './fleet.js'
import { computeClockSlowdown, measureFleetWithSlowClocks } from './slow-clocks.js'

/** The memory that one peer and its host process need, when half of the peers upgrade at the same time. */
const gigabytesPerPeer = 0.18

export const fleetSuite: BenchmarkSuite = {
  name: 'fleet',
  summary: 'the cost per peer of joining and of a release, under calls and kills; how far a bad release gets',
  peersMax: 250,
  hasManyMetrics: true,
  async run(context) {
    const { runs = 1, quick, peers = quick ? [4] : [10, 40], against, signal, progress, report } = context
    const neededGB = Math.max(...peers) * gigabytesPerPeer
    if (neededGB * 1e9 > freemem())
      throw new Error(
        `${Math.max(...peers)} peers need ${Math.ceil(neededGB)} GB of free memory: choose fewer --peers.`
      )
    const clones = against === undefined ? [undefined] : [undefined, against]
    for (const count of peers) {
      const slowdown = computeClockSlowdown(count)
      const name = slowdown === 1 ? `${count} peers` : `${count} peers, clocks ${slowdown} times slower`
      const measure = slowdown === 1 ? measureFleet : measureFleetWithSlowClocks
      const samples = await measureSelectedCases(context, {
        subjects: clones.map(clone => ({ name: clone === undefined ? name : labelAsOtherBuild(name), clone })),
        rounds: runs,
        measure: ({ clone }) => measure({ clone, count, signal, progress })
      })
      compareWithBaselines({
        suite: 'fleet',
        samples,
        units: fleetMetricUnits,
        baselines: [labelAsOtherBuild(name)]
      }).forEach(report)
    }
  }
}
