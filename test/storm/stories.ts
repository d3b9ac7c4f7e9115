// Lets a test run a fixed sequence of steps with the storm's simulated peers and author.
import {
  draftPromotion,
  draftRelease,
  type ReleaseSource,
  type SourceVersionOptions,
  UnansweredQuestionsError
} from '@instar/planner'
import type { ReleaseChange } from './author.js'
import { toBuiltProgram } from './sources.js'
import type { StormStep } from './steps.js'
import { Storm } from './storm.js'
import { minuteMs } from './world.js'

/** Enough simulated time for a few peers to commit a release. */
export const thenMs = 4 * minuteMs

export const release = (change: ReleaseChange, waitMs = 2 * thenMs): StormStep => ({
  does: 'release',
  change,
  thenMs: waitMs
})

export const promote: StormStep = { does: 'promote', from: 'beta', to: 'stable', thenMs }

/** A release folder that has the same files as the previous release, and no migration steps. */
export const unchangedFolderSource: ReleaseSource = {
  entry: 'folder',
  readProgram: earlier => Promise.resolve(toBuiltProgram(earlier!, []))
}

/**
 * Starts simulated peers, and runs the steps. `peers` is either a list of channels, with one peer for each, or a number of peers without
 * channels.
 */
export async function runStormSteps(peers: readonly string[] | number, steps: readonly StormStep[], isProgram = true) {
  const network = typeof peers === 'number' ? { peersCount: peers } : { peersCount: peers.length, channels: peers }
  const storm = new Storm({ seed: 3, ...network, isProgram, steps: [] })
  const { world, author } = storm
  const first = world.peers[0]!
  const take = async (...more: readonly StormStep[]) => {
    for (const step of more) await storm.take(step)
  }
  await take({ does: 'return', thenMs: 10_000 }, ...steps)
  return {
    storm,
    world,
    author,
    first,
    take,
    running: () => world.peers.map(each => each.state.running),
    had: () => world.machines.map(each => each.data?.had),
    /** Returns the suggested options or the message of each rejection during the author's last command. */
    asked: () =>
      author.refusals.map(each => (each instanceof UnansweredQuestionsError ? each.options.join(' ') : each.message)),
    draft: (options: SourceVersionOptions, sources = [unchangedFolderSource]) =>
      draftRelease(sources, { ...author.terms({}), ...options }, author.knowledge(first)),
    draftPromotion: (version: number) => draftPromotion(version, author.terms({}), author.knowledge(first))
  }
}
