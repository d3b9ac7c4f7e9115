// Cases in which a private network meets channels, consent and deadlines. They run the storm's simulated peers.
import type { PeerState } from '@instar/core'
import type { RpcHello } from '@instar/rpc'
import { expect, it } from 'vitest'
import { rejectUndeclaredCall } from '../../packages/gateway/src/access/declared-calls.js'
import { listRollOutProblems } from '../../packages/node/src/operator/status/roll-out-problems.js'
import { listHaltAndForkProblems } from '../../packages/node/src/operator/status/halts-and-forks.js'
import { createController } from './control.js'
import { className } from './sources.js'
import type { StormStep } from './steps.js'
import { Storm } from './storm.js'
import { minuteMs, stateOf } from './world.js'

const thenMs = 8 * minuteMs

/** Starts one peer for each of these channels, and takes the steps. */
async function after(channels: readonly string[], steps: readonly StormStep[]) {
  const storm = new Storm({ seed: 3, peersCount: channels.length, isProgram: false, channels, steps: [] })
  for (const step of [{ does: 'return', thenMs: 10_000 } as const, ...steps]) await storm.take(step)
  return storm
}

/** Returns each peer's answer to a call of another member, if only version 2 declared such calls. */
function answersOf({ world }: Storm): string[] {
  const calls = [{ className, version: 1 }]
  return world.peers.map(peer => {
    const log = stateOf(peer).log.map(({ descriptor, ...entry }) => {
      const classes = descriptor.classes.map(each => (entry.version === 2 ? { ...each, calls } : each))
      return { ...entry, descriptor: { ...descriptor, classes } }
    })
    const state: PeerState = { ...stateOf(peer), log }
    return rejectUndeclaredCall(state, className, { versions: [] } as unknown as RpcHello)?.code ?? 'open'
  })
}

it('lets a beta that declares calls open no peer of another channel', async () => {
  const storm = await after(['stable', 'beta'], [{ does: 'release', change: { channel: 'beta' }, thenMs }])
  expect(answersOf(storm)).toEqual(['NotAdmitted', 'open'])
})

it('lets a release that declares calls open a peer that asks only after the approval', async () => {
  const storm = await after(
    ['stable', 'stable'],
    [
      { does: 'ask', at: 1, thenMs: 0 },
      { does: 'release', change: {}, thenMs }
    ]
  )
  expect(answersOf(storm)).toEqual(['open', 'NotYet'])
  await storm.take({ does: 'peer approve', at: 1, thenMs })
  expect(answersOf(storm)).toEqual(['open', 'open'])
})

it("gives an ordinary member no problem near the deadline, while another member's failure pauses the roll-out", async () => {
  const { world } = await after(['stable', 'stable'], [{ does: 'release', change: { flaw: 'errors' }, thenMs }])
  const paused = world.peers.find(each => each.state.versions.get(2)?.phase === 'waiting')!
  const problemsAfter = (hours: number, isOwnOnly: boolean) =>
    listRollOutProblems(
      stateOf(paused),
      { ...paused.now, wallMs: paused.now.wallMs + hours * 60 * minuteMs },
      { isOwnOnly }
    )
  const hours = Array.from({ length: 9 * 24 }, (_, i) => i)
  expect(hours.flatMap(each => problemsAfter(each, false)).map(each => each.code)).toContain('deadlineNear')
  expect(hours.flatMap(each => problemsAfter(each, true))).toEqual([])
})

it('gives an ordinary member a problem for a halt only if it runs that version', async () => {
  const { world } = await after(
    ['stable', 'stable'],
    [
      { does: 'ask', at: 1, thenMs: 0 },
      { does: 'release', change: {}, thenMs },
      { does: 'halt', thenMs: minuteMs }
    ]
  )
  expect(
    world.peers.map(each => listHaltAndForkProblems(stateOf(each), world.status(each).trust, { isOwnOnly: true }))
  ).toEqual([[expect.objectContaining({ code: 'halted', version: 2 })], []])
})

it('raises the alert for a paused roll-out only at a support member', async () => {
  const { world } = await after(['stable', 'stable'], [{ does: 'release', change: { flaw: 'start' }, thenMs }])
  const [support, ordinary] = [createController(world, 0), createController(world, 1, true)]
  expect(await support.metrics()).toContain('instar_roll_out_paused{version="2"} 1')
  expect(ordinary.rollOut(2).outcome).toBe('paused')
  expect(await ordinary.metrics()).not.toContain('instar_roll_out_paused{')
})
