import { freemem } from 'node:os'
import { createLocalNetwork } from '@instar/local-network'
import { fixture } from '../fixture.js'
import { store } from '../fixtures/store.js'
import { measureCases } from '../measurement/cases.js'
import { compare } from '../measurement/measurement.js'
import { importFrom, ofOtherBuild } from '../other-build.js'
import type { Suite } from '../suite.js'
import { fleetUnits, measureFleet, type Build } from './fleet.js'

/** The memory that a peer needs with its host, when half of the peers switch at once. */
const gigabytesPerPeer = 0.18

export const fleetSuite: Suite = {
  name: 'fleet',
  summary: 'the cost per peer of joining and of a release, under calls and kills; how far a bad release gets',
  peersMax: 250,
  async run(context) {
    const { runs = 1, quick, peers = quick ? [4] : [10, 40], against, signal, progress, report } = context
    const neededGB = Math.max(...peers) * gigabytesPerPeer
    if (neededGB * 1e9 > freemem())
      throw new Error(
        `${Math.max(...peers)} peers need ${Math.ceil(neededGB)} GB of free memory: choose fewer --peers.`
      )
    const own: Build = { createLocalNetwork, fixture, store }
    const other = against === undefined ? [] : [await importBuild(against)]
    for (const count of peers) {
      const name = `${count} peers`
      const samples = await measureCases(context, {
        subjects: [{ name, build: own }, ...other.map(build => ({ name: ofOtherBuild(name), build }))],
        rounds: runs,
        measure: ({ build }) =>
          measureFleet({ build, count, releasesBadPatch: against === undefined, signal, progress })
      })
      compare({ suite: 'fleet', samples, units: fleetUnits, baselines: [ofOtherBuild(name)] }).forEach(report)
    }
  }
}

async function importBuild(clone: string): Promise<Build> {
  return {
    ...(await importFrom<Pick<Build, 'createLocalNetwork'>>(clone, 'local-network/dist/index.js')),
    ...(await importFrom<Pick<Build, 'fixture'>>(clone, 'bench/dist/fixture.js')),
    ...(await importFrom<Pick<Build, 'store'>>(clone, 'bench/dist/fixtures/store.js'))
  }
}
