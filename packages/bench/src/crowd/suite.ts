import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { messageOf } from '@instar/formats'
import { compareWithBaselines } from '../measurement/measurement.js'
import { measureSelectedCases } from '../measurement/cases.js'
import { labelAsOtherBuild, loadBuildsToCompare } from '../other-build.js'
import type { BenchmarkSuite, BenchmarkSuiteContext } from '../suite.js'
import { withEmulatedNetwork, type EmulatedNetworkInit } from './emulated-network.js'
import { crowdStages, recordPeerStatesDuringPatch, type CrowdStage } from './stages.js'

const membersMin = 8

export const crowdSuite: BenchmarkSuite = {
  name: 'crowd',
  summary: 'one real peer among thousands of emulated members; --only selects from idle, release, restart and burst',
  peersMax: 30_000,
  hasManyMetrics: true,
  async run(context) {
    const { runs = 1, quick, peers = [quick ? 200 : 10_000], only, against, profiles, signal, report } = context
    if (Math.min(...peers) < membersMin) throw new Error(`A crowd needs at least ${membersMin} --peers.`)
    const names = crowdStages.map(({ name }) => name)
    if (only !== undefined && !names.some(name => only.test(name)))
      throw new Error(`--only matches no stage: choose from ${names.join(', ')}.`)
    const chosen = crowdStages.filter(({ name }) => name === 'join' || (only?.test(name) ?? true))
    const units = Object.fromEntries(
      chosen.flatMap(stage => Object.entries(stage.units).map(([metric, unit]) => [`${stage.name}: ${metric}`, unit]))
    )
    Object.assign(units, { redials: 'redials', 'failed stages': 'stages' })
    if (profiles !== undefined) await mkdir(profiles, { recursive: true })
    for (const memberCount of peers) {
      const own = `${memberCount} members`
      const samples = await measureSelectedCases(
        { ...context, only: undefined },
        {
          subjects: await loadBuildsToCompare(own, against),
          rounds: runs,
          measure({ name, build }) {
            const profilePrefix = profiles && join(profiles, `${memberCount}${name === own ? '' : '-other'}`)
            return runStages(context, name, chosen, { build, memberCount, signal, profilePrefix })
          }
        }
      )
      compareWithBaselines({ suite: 'crowd', samples, units, baselines: [labelAsOtherBuild(own)] }).forEach(report)
    }
  }
}

/**
 * Runs the chosen stages in order. If a build fails with a large number of emulated members, the results of its earlier stages are kept,
 * and all later stages count as failed.
 */
async function runStages(
  { quick, progress, signal }: BenchmarkSuiteContext,
  subject: string,
  chosen: readonly CrowdStage[],
  init: EmulatedNetworkInit
): Promise<Record<string, number>> {
  const recording = await recordPeerStatesDuringPatch(init)
  return withEmulatedNetwork(init, async network => {
    const sample: Record<string, number> = {}
    let failedCount = 0
    for (const stage of chosen) {
      progress(`${subject}: ${stage.name}`)
      let results: Readonly<Record<string, number>> | undefined
      try {
        if (failedCount === 0) results = await stage.run(network, { recording, quick })
      } catch (thrown) {
        signal.throwIfAborted()
        console.error(`The stage ${stage.name} failed among ${subject}: ${messageOf(thrown)}`)
      }
      if (results === undefined) failedCount++
      for (const metric of Object.keys(stage.units)) sample[`${stage.name}: ${metric}`] = results?.[metric] ?? NaN
    }
    return { ...sample, redials: network.neighbours.counts.redials, 'failed stages': failedCount }
  })
}
