import type { BenchmarkSuite } from '../suite.js'
import { measureClassUpgrades } from './class-upgrades.js'
import { measureRowCountCost } from './count-cost.js'
import { measureImageReleasePeakMemory } from './image-memory.js'
import { measureOverlapUpgradePause } from './program-overlap.js'
import { measureProgramPauses } from './program-pause.js'
import { measureReleaseTimeAndDisk } from './release-cost.js'
import { measureComposeUpgradePause } from './stack-pause.js'

const runsDefault = 3

export const switchSuite: BenchmarkSuite = {
  name: 'switch',
  summary: 'pauses and latencies of calls during an upgrade, by size of the state and kind of transform',
  async run(context) {
    const rounds = context.runs ?? (context.quick ? 1 : runsDefault)
    await measureProgramPauses(context, rounds)
    await measureReleaseTimeAndDisk(context, rounds)
    await measureRowCountCost(context, rounds)
    await measureComposeUpgradePause(context, rounds)
    await measureImageReleasePeakMemory(context, rounds)
    await measureOverlapUpgradePause(context, rounds)
    await measureClassUpgrades(context, rounds)
  }
}
