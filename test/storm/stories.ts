// Lets a test run a fixed sequence of steps with the storm's simulated peers and author.
import type { AvailabilityGroup } from '@instar/core'
import type { Descriptor } from '@instar/formats'
import {
  draftPromotion,
  draftRelease,
  predictUpgrade,
  type ReleaseSource,
  type SourceVersionOptions,
  UnansweredQuestionsError
} from '@instar/planner'
import { certifiedAdmission } from '../../packages/core/test/claims.js'
import type { SimulatedPeer } from '../../packages/core/test/simulation.js'
import { buildWhyReport } from '../../packages/node/src/operator/status/why.js'
import type { ReleaseChange } from './author.js'
import { toBuiltProgram } from './sources.js'
import type { StormStep } from './steps.js'
import { Storm } from './storm.js'
import { minuteMs, stateOf, type World } from './world.js'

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
    /** Returns the phase of a version at each peer. */
    phases: (version = 2) => world.peers.map(each => each.state.versions.get(version)?.phase),
    /** Returns the problems in a peer's status as one text. */
    problems: (peer = first) => world.status(peer).problems.join('\n'),
    had: () => world.machines.map(each => each.data?.had),
    /** Returns the suggested options or the message of each rejection during the author's last command. */
    asked: () =>
      author.refusals.map(each => (each instanceof UnansweredQuestionsError ? each.options.join(' ') : each.message)),
    draft: (options: SourceVersionOptions, sources = [unchangedFolderSource]) =>
      draftRelease(sources, { ...author.terms({}), ...options }, author.knowledge(first)),
    draftPromotion: (version: number) => draftPromotion(version, author.terms({}), author.knowledge(first))
  }
}

/** Returns the plan of the last version, as its author saw it at the first peer. */
export function planLastVersion(
  world: World,
  status = world.status(world.peers[0]!),
  groups: readonly AvailabilityGroup[] = [],
  change = (last: Descriptor) => last
) {
  const known = world.log.map(each => each.descriptor)
  const nowMs = world.simulation.wallMs()
  return predictUpgrade(
    { descriptor: change(known.at(-1)!), manifests: [] },
    { known, groups, status, nowMs, hasCode: () => false, decide: () => Promise.reject(new Error('no sandbox')) }
  )
}

/** Returns what `instar why` says about a version at a peer, in simulated time. `gate` looks up one of its gates. */
export function explainVersion(peer: SimulatedPeer, version = 2) {
  const { versions } = buildWhyReport(stateOf(peer), peer.now, [], certifiedAdmission, { peer: undefined, limit: 5 })
  const explanation = versions.find(each => each.version === version)!
  return { ...explanation, gate: (name: string) => explanation.gates.find(each => each.gate === name) }
}
