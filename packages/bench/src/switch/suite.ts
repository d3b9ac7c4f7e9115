import type { Suite } from '../suite.js'
import { measureClassUpgrades } from './class-upgrades.js'
import { measureCountCosts } from './count-cost.js'
import { measureImageMemory } from './image-memory.js'
import { measureOverlap } from './program-overlap.js'
import { measureProgramPauses } from './program-pause.js'
import { measureReleaseCosts } from './release-cost.js'
import { measureStackPause } from './stack-pause.js'

const runsDefault = 3

export const switchSuite: Suite = {
  name: 'switch',
  summary: 'pauses and latencies of calls during an upgrade, by size of the state and kind of transform',
  async run(context) {
    const rounds = context.runs ?? (context.quick ? 1 : runsDefault)
    await measureProgramPauses(context, rounds)
    await measureReleaseCosts(context, rounds)
    await measureCountCosts(context, rounds)
    await measureStackPause(context, rounds)
    await measureImageMemory(context, rounds)
    await measureOverlap(context, rounds)
    await measureClassUpgrades(context, rounds)
  }
}
