import { admittedMax } from '@instar/core'
import { measureCases } from '../measurement/cases.js'
import { compare } from '../measurement/measurement.js'
import type { Suite } from '../suite.js'
import { measurePeer } from './measure-peer.js'

const sizes = { full: [1000, 10_000, 100_000], quick: [1000] }

export const rosterSuite: Suite = {
  name: 'roster',
  summary: 'the cost of one announcement during an upgrade, by the number of known peers',
  peersMax: admittedMax,
  async run(context) {
    const { runs = 1, quick, peers = quick ? sizes.quick : sizes.full, signal, report } = context
    const samples = await measureCases(context, {
      subjects: peers.map(size => ({ name: `${size} peers`, size })),
      rounds: runs,
      // Send at most ten announcements per simulated peer, to stay below the receiver's rate limit of 30 a minute.
      measure: async ({ size }) => ({
        cpu: await measurePeer(size, Math.min(10 * size, quick ? 1000 : 10_000), signal)
      })
    })
    compare({ suite: 'roster', samples, units: { cpu: 'µs' } }).forEach(report)
  }
}
