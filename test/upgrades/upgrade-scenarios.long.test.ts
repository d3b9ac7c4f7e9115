// These tests run three scenarios for every version of every example: a full restart of all peers, a rolling upgrade, and a new peer
// joining. Every acknowledged call must take effect exactly once, and every answer must match a simple model (R5, R7, R10, R14, R22).
// `.ci/long` without `--full` draws one scenario for each example.

import { afterEach, describe, expect, test } from 'vitest'
import { draw } from '../draw.js'
import { begin, fullStop, joins, rolling, type Stage } from '../fixtures/stories/scenarios.js'
import { stories } from '../fixtures/stories/stories.js'

let stage: Stage
afterEach(() => stage.network.stop())

const scenarios = [
  ['full stop', fullStop],
  ['rolling', rolling],
  ['a new peer joins', joins]
] as const
const all = scenarios.flatMap(([name, play]) => stories.map(story => [name, play, story] as const))
const drawn = draw(
  'upgrade scenarios',
  all,
  ([name]) => name,
  ([, , story]) => story
)

describe.each(drawn)('%s', { timeout: 900_000 }, (_, play, story) => {
  test(`${story.name}, from version 1 to ${story.modules.length}`, async () => {
    stage = await begin(story)
    const acknowledged = await play(story, stage)
    expect(acknowledged).toBeGreaterThan(story.modules.length)
  })
})
