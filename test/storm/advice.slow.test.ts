// Each test shows a wait on which the gates, the orders, the status and `instar release` must agree.
import { findOperatorCommandBlocker } from '@instar/core'
import { findRollOutBlocker } from '@instar/planner'
import { expect, it } from 'vitest'
import { startControl } from './control.js'
import type { StormStep } from './steps.js'
import { Storm } from './storm.js'
import { minuteMs, stateOf } from './world.js'
import { buildRollOutReport, type PeerStateSnapshot } from '../../packages/node/src/operator/roll-out/roll-out.js'

const thenMs = 5 * minuteMs

async function after(...steps: StormStep[]) {
  const storm = new Storm({ seed: 3, peersCount: 2, isProgram: true, steps: [] })
  for (const step of steps) await storm.take({ thenMs, ...step })
  const { world } = storm
  const status = (at: number) => world.status(world.peers[at]!)
  return {
    storm,
    status,
    rollOut: (version: number) => {
      const history = {
        signersOf: () => [],
        failureAt: () => undefined,
        lastStepAtMs: () => 0
      } as unknown as PeerStateSnapshot['history']
      const peer = world.peers[0]!
      return buildRollOutReport({ state: stateOf(peer), now: peer.now, status: status(0), history }, version)
    },
    state: (at: number) => stateOf(world.peers[at]!),
    ending: () => findRollOutBlocker(world.log, status(0))
  }
}

it.for(['fullDisk', 'noRehearsal'] as const)('refuses to upgrade now at a peer with the trouble %s', async trouble => {
  const { state } = await after({ does: 'trouble', trouble }, { does: 'release', change: {} })
  expect(findOperatorCommandBlocker(state(0), 'goNow', 2)).toMatch(/cannot be approved here: .*(disk|space)/)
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

it('calls a roll-out inconclusive, and offers both decisions', async () => {
  const { rollOut } = await after({ does: 'release', change: { flaw: 'refusals', schedule: 'eager' } })
  expect(rollOut(2).summary).toContain('Version 2 is inconclusive at')
  expect(rollOut(2).actions.map(each => each.label)).toEqual(['Keep', 'Roll back'])
})

it('names the version in front of a later one, and offers no upgrade to a blocked peer', async () => {
  const release = { does: 'release', change: {} } as const
  const { rollOut } = await after({ does: 'trouble', trouble: 'noDownload' }, release, release)
  expect(rollOut(3).peers[0]?.detail).toContain('version 2 comes first')
  expect(rollOut(3).actions.map(each => each.label)).toEqual(['Hold'])
})

it('offers no approval behind a held version that has a needed step, and names that step', async () => {
  const { status } = await after(
    { does: 'ask', at: 1 },
    { does: 'release', change: { migrates: true } },
    { does: 'halt --local', at: 1 },
    { does: 'release', change: { edit: 'delete' } }
  )
  const { reason, approval } = status(1).versions.at(-1)!
  expect([reason, approval]).toEqual([
    expect.stringMatching(/cannot skip version 2, because the data lacks the step/),
    undefined
  ])
})

const lacksDisk = [
  { does: 'release', change: { schedule: 'manual' } },
  { does: 'trouble', trouble: 'fullDisk' },
  { does: 'peer approve' }
] as const

it('lets an approval name the lack of disk space that the peer finds only then', async () => {
  const { storm, status } = await after(...lacksDisk.slice(0, -1))
  const instar = await startControl(storm.world, 0)
  expect(status(0).problems).toEqual([])
  for (const line of ['peer approve 2 --now', 'peer approve 2'])
    expect((await instar(line)).out).toMatch(/but the upgrade cannot begin yet\. .* its disk has/)
  const { code, err } = await instar('peer approve 2 --now')
  expect([code, err]).toEqual([2, expect.stringContaining('its disk has')])
})

it('notices freed disk space behind a closed gate', async () => {
  const { status } = await after(...lacksDisk, { does: 'halt --local' }, { does: 'trouble', trouble: undefined })
  expect([status(0).problems, status(1).problems]).toEqual([[], []])
})

it('asks for no disk space for a halted version', async () => {
  const { status } = await after(...lacksDisk, { does: 'halt' })
  for (const at of [0, 1]) expect(status(at).problemRecords.map(each => each.code)).toEqual(['halted'])
})

it('offers a repair if a machine lacks what the release asks for', async () => {
  expect((await after(...lacksDisk)).ending()?.next).toContain('--supersedes 2')
})

it('names an unapproved version in front of one that is ready', async () => {
  const { rollOut } = await after({ does: 'release', change: { schedule: 'manual' } }, { does: 'release', change: {} })
  expect(rollOut(3).peers[0]?.detail).toMatch(/version 2 comes first .*approv/)
})
