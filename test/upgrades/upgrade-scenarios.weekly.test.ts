// These tests run three scenarios for every version of every example: a full restart of all peers, a rolling upgrade, and a new peer
// joining. Every acknowledged call must take effect exactly once, and every answer must match a simple model (R5, R7, R10, R14, R22).
// `.ci/long` without `--full` draws one scenario for each example.

import { afterEach, describe, expect, test } from 'vitest'
import { sampleCases } from '../draw.js'
import {
  createScenarioNetwork,
  runFullStopScenario,
  runJoinScenario,
  runRollingScenario,
  type ScenarioNetwork
} from '../fixtures/stories/scenarios.js'
import { exampleStories } from '../fixtures/stories/stories.js'

let stage: ScenarioNetwork
afterEach(() => stage.network.stop())

const scenarios = [
  ['full stop', runFullStopScenario],
  ['rolling', runRollingScenario],
  ['a new peer joins', runJoinScenario]
] as const
const all = scenarios.flatMap(([name, play]) => exampleStories.map(story => [name, play, story] as const))
const drawn = sampleCases(
  'upgrade scenarios',
  all,
  ([name]) => name,
  ([, , story]) => story
)

describe.each(drawn)('%s', { timeout: 900_000 }, (_, play, story) => {
  test(`${story.name}, from version 1 to ${story.modules.length}`, async () => {
    stage = await createScenarioNetwork(story)
    const acknowledged = await play(story, stage)
    expect(acknowledged).toBeGreaterThan(story.modules.length)
  })
})
