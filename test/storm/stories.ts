// Lets a test run a fixed sequence of steps with the storm's simulated peers and author.
import { draftPromotion, draftRelease, OpenQuestions, type RepairOptions, type Source } from '@instar/planner'
import type { Change } from './author.js'
import { programOf } from './sources.js'
import type { Step } from './steps.js'
import { Storm } from './storm.js'
import { minuteMs } from './world.js'

/** Enough simulated time for a few peers to commit a release. */
export const thenMs = 4 * minuteMs

export const release = (change: Change, waitMs = 2 * thenMs): Step => ({ does: 'release', change, thenMs: waitMs })

export const promote: Step = { does: 'promote', from: 'beta', to: 'stable', thenMs }

/** A release folder that has the same files as the previous release, and no migration steps. */
export const folder: Source = { entry: 'folder', readProgram: earlier => Promise.resolve(programOf(earlier!, [])) }

/**
 * Starts simulated peers, and runs the steps. `peers` is either a list of channels, with one peer for each, or a number of peers without
 * channels.
 */
export async function after(peers: readonly string[] | number, steps: readonly Step[], isProgram = true) {
  const network = typeof peers === 'number' ? { peersCount: peers } : { peersCount: peers.length, channels: peers }
  const storm = new Storm({ seed: 3, ...network, isProgram, steps: [] })
  const { world, author } = storm
  const first = world.peers[0]!
  const take = async (...more: readonly Step[]) => {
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
    asked: () => author.refusals.map(each => (each instanceof OpenQuestions ? each.options.join(' ') : each.message)),
    draft: (options: RepairOptions, sources = [folder]) =>
      draftRelease(sources, { ...author.terms({}), ...options }, author.knowledge(first)),
    draftPromotion: (version: number) => draftPromotion(version, author.terms({}), author.knowledge(first))
  }
}
