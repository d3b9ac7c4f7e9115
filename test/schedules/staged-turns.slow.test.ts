// These tests run the real core and the real scheduler in simulated time, and check that the peers agree on the order of their turns.
import { timeIn, type Stage, type Strategy } from '@instar/core'
import { evaluate } from '@instar/scheduler'
import { describe, expect, it } from 'vitest'
import { classUpgrade, versions } from '../../packages/core/test/descriptors.js'
import { phaseOf } from '../../packages/core/test/one-peer.js'
import { Simulation } from '../../packages/core/test/simulation.js'

const minute = 60_000
const seeds = Array.from({ length: 12 }, (_, index) => index + 1)

/** Upgrades five peers. */
function rollOut(seed: number, strategy: Strategy): { readonly mostAtOnce: number; readonly ms: number } {
  const simulation = new Simulation({
    ...{ peers: 5, seed },
    config: () => ({ groups: ['g'] }),
    timing: { unreachableAfterMs: 1000 * minute },
    evaluate: ({ schedule, inputs }) => evaluate(schedule.strategy, inputs, timeIn)
  })
  const { peers } = simulation
  const schedule = { strategy, deadline: '2026-02-01T00:00:00.000Z', deadlineSpreadMs: 0 }
  const [first, second] = versions(2, version => ({
    // The title changes the version's hash, and so the roll-out positions.
    title: `seed ${seed}`,
    classes: [classUpgrade(version, { schedule, stableMs: minute, introduceOverMs: 0 })]
  }))
  for (const peer of peers) peer.boot()
  simulation.publish(first!.descriptor)
  simulation.run(() => peers.every(peer => peer.isSettledAt(1) && peer.state.roster.size === peers.length - 1))
  simulation.publish(second!.descriptor)
  const startMs = simulation.nowMs
  let mostAtOnce = 0
  simulation.run(() => {
    mostAtOnce = Math.max(mostAtOnce, peers.filter(peer => phaseOf(peer, 2) === 'trial').length)
    return peers.every(peer => peer.isCommittedAt(2))
  }, 600 * minute)
  return { mostAtOnce, ms: simulation.nowMs - startMs }
}

describe.each([{ type: 'rolling', maxUnavailable: 1 }, { type: 'minimizeStateLoss' }] as const)('$type', turns => {
  it.each<[string, Stage[]]>([
    ['one percentage stage', [{ percent: 10 }]],
    ['two percentage stages', [{ percent: 10 }, { percent: 50 }]]
  ])('with %s upgrades one peer at a time, and skips none', (_, stages) => {
    for (const seed of seeds) {
      const { mostAtOnce, ms } = rollOut(seed, { type: 'all', of: [{ type: 'canary', stages }, turns] })
      expect(mostAtOnce, `seed ${seed}`).toBe(1)
      // A peer is skipped only after it has kept the others waiting for ten minutes.
      expect(ms, `seed ${seed}`).toBeLessThan(10 * minute)
    }
  })
})
