import { setImmediate } from 'node:timers/promises'
import { admittedMax, type Strategy } from '@instar/core'
import { compare } from '../measurement/measurement.js'
import type { Suite } from '../suite.js'
import { wholeUpgrade } from './crowd.js'
import { measureCore, type Situation } from './measure-core.js'
import { measurePeer } from './measure-peer.js'

const sizes = { full: [1000, 10_000, 100_000], quick: [1000] }
const canary: Strategy = { type: 'canary', stages: [{ percent: 1 }, { percent: 10 }, { percent: 50 }] }
const notUpgrading = wholeUpgrade.filter(phase => phase !== 'preparing' && phase !== 'trial')
/** The phases that the simulated peers cycle through. The list is padded so that only about 1% of the peers are upgrading at any time. */
const fewAtOnce = [...wholeUpgrade, ...Array.from({ length: 32 }, () => notUpgrading).flat()]
const situations: Readonly<Record<string, Situation>> = {
  canary: { strategy: canary, phases: wholeUpgrade, waitsIn: 'waiting' },
  rolling: { strategy: { type: 'rolling', maxUnavailable: 10 }, phases: fewAtOnce, waitsIn: 'waiting' },
  introduction: { strategy: canary, phases: ['known', 'fetching', 'rehearsing', 'introducing'], waitsIn: 'rehearsing' },
  'gate changes': { strategy: canary, phases: ['fetching', 'waiting', 'fetching', 'committed'], waitsIn: 'waiting' }
}

type Samples = Record<string, Record<string, number>>

export const rosterSuite: Suite = {
  name: 'roster',
  summary: 'the cost of one announcement during an upgrade, by the number of known peers',
  peersMax: admittedMax,
  async run({ runs = 1, quick, only, peers, signal, report, progress }) {
    async function runCase(name: string, units: Record<string, string>, measure: () => Samples | Promise<Samples>) {
      if (only?.test(name) === false) return
      progress(name)
      const samples = new Map<string, Array<Samples[string]>>()
      for (let round = 0; round < runs; round++) {
        await setImmediate(undefined, { signal })
        for (const [way, sample] of Object.entries(await measure()))
          samples.set(way, [...(samples.get(way) ?? []), sample])
      }
      compare({ suite: 'roster', samples, units, baselines: ['recount'], caseOf: way => `${name}: ${way}` }).forEach(
        report
      )
    }

    for (const size of peers ?? (quick ? sizes.quick : sizes.full)) {
      for (const [name, situation] of Object.entries(situations))
        await runCase(`${size} peers, core, ${name}`, { cpu: 'µs', strategy: 'µs', memory: 'B' }, () =>
          measureCore(situation, size, quick ? 300_000 : 3_000_000)
        )
      // Send at most ten announcements per simulated peer, to stay below the receiver's rate limit of 30 a minute.
      const count = Math.min(10 * size, quick ? 1000 : 10_000)
      await runCase(`${size} peers, real peer`, { cpu: 'µs' }, async () => ({
        tallies: { cpu: await measurePeer(size, count, signal) }
      }))
    }
  }
}
