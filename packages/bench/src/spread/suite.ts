import { measureCases } from '../measurement/cases.js'
import { compare } from '../measurement/measurement.js'
import type { Suite } from '../suite.js'
import { measureFirstUpdate } from './first-update.js'
import { measurePrograms } from './program-releases.js'
import { spreadNetworkName, SpreadNetwork } from './spread-network.js'
import { spreadUnits } from './spread-times.js'

const runsDefault = 3
const peersDefault = { full: [5, 10], quick: [4] }
/** Number of peers in the baseline network: one publisher and one receiver. */
const alone = 2

const bundles = [
  { name: 'small bundle', bytes: 1024 },
  { name: '8 MiB bundle', bytes: 8 * 1024 * 1024 }
]

export const spreadSuite: Suite = {
  name: 'spread',
  summary: 'the time and the bytes that a release needs to reach all peers',
  async run(context) {
    const { runs, quick, only, peers, signal, report, progress } = context
    await measurePrograms(context)
    await measureFirstUpdate(context)
    const chosen = bundles.filter(({ name }) => only?.test(name) ?? true)
    if (chosen.length === 0) return
    const rounds = runs ?? (quick ? 1 : runsDefault)
    const sizes = [...new Set([alone, ...(peers ?? (quick ? peersDefault.quick : peersDefault.full))])]
    const networks: SpreadNetwork[] = []
    try {
      for (const size of sizes) {
        progress(`starting ${size} peers`)
        networks.push(await SpreadNetwork.start(size, signal))
      }
      for (const bundle of chosen) {
        const caseOf = (network: string): string => `${bundle.name}: ${network}`
        const measure = (network: SpreadNetwork) => network.publish(bundle.bytes)
        const samples = await measureCases({ quick, signal, progress }, { subjects: networks, rounds, caseOf, measure })
        const baselines = [spreadNetworkName(alone)]
        compare({ suite: 'spread', samples, units: spreadUnits, baselines, caseOf }).forEach(report)
      }
    } finally {
      progress('stopping')
      await Promise.all(networks.map(network => network.stop()))
    }
  }
}
