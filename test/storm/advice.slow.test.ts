// Each test shows a wait on which the gates, the orders, the status and `instar release` must agree.
import { obstacleToOrder } from '@instar/core'
import { obstacleOf } from '@instar/planner'
import { expect, it } from 'vitest'
import type { Step } from './steps.js'
import { Storm } from './storm.js'
import { minuteMs, stateOf } from './world.js'

const thenMs = 5 * minuteMs

async function after(...steps: Step[]) {
  const storm = new Storm({ seed: 3, peersCount: 2, isProgram: true, steps: [] })
  for (const step of steps) await storm.take({ thenMs, ...step })
  const { world } = storm
  const status = (at: number) => world.status(world.peers[at]!)
  return {
    storm,
    status,
    state: (at: number) => stateOf(world.peers[at]!),
    ending: () => obstacleOf(world.log, status(0))
  }
}

it.for(['fullDisk', 'noRehearsal'] as const)('refuses to upgrade now at a peer with the trouble %s', async trouble => {
  const { state } = await after({ does: 'trouble', trouble }, { does: 'release', change: {} })
  expect(obstacleToOrder(state(0), 'goNow', 2)).toMatch(/cannot be approved here: .*(disk|space)/)
})

it.for([0, 1])('passes over peer %i, whose rehearsal cannot run, and reports it', async at => {
  const { status } = await after({ does: 'trouble', trouble: 'noRehearsal', at }, { does: 'release', change: {} })
  expect(status(1 - at)).toMatchObject({ floor: 2, problems: [expect.stringContaining('Version 2 waits at')] })
})

it('offers no rollback of a trial that has none', async () => {
  const { status } = await after({ does: 'release', change: { flaw: 'errors', back: 'none', schedule: 'eager' } })
  expect(status(0).problems.join()).toContain('is on trial here and failed')
  expect(status(0).problems.join()).not.toContain('halt --local')
})

it('names one command for a peer that is cut off', async () => {
  const { ending } = await after({ does: 'cut off' }, { does: 'release', change: {} })
  expect(ending()?.next).toContain('instar peer approve 2.')
})

it('advises a plain release after a resumed failure of the newest version', async () => {
  const change = { flaw: 'start', flawAt: 1 } as const
  const { storm, status, ending } = await after({ does: 'release', change }, { does: 'resume' })
  expect(ending()?.next).toMatch(/^Release a fix with instar release, which lets the peer skip version 2/)
  await storm.take({ does: 'release', change: {}, thenMs })
  expect(status(1).floor).toBe(3)
})
