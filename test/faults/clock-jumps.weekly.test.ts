// These tests set the wall clock of a peer one day forward or back, in each phase of an upgrade, while clients call the peer.
// - The peer must not lose acknowledged data.
// - The upgrade must continue without help.
// - A clock jump must not change how long a trial lasts, or when an old version is retired.

import { describe, expect, it } from 'vitest'
import { sampleCases } from '../draw.js'
import { createClassLedgerCallers } from '../fixtures/ledger/callers.js'
import { needs } from '../fixtures/needs.js'
import {
  buildProposal,
  clock,
  hasCommitted,
  jumpDays,
  type JumpDirection,
  network,
  peer,
  publishAndApprove,
  startWithFakedClock,
  testClockJumps,
  useFakedClock
} from './clock-jumps.js'
import { upgradePhases } from './moments.js'
import { isServing, phaseOf, recoverAsOperator, type StatusCondition } from './recover.js'

const modules = ['ledger/v2', 'ledger/v2-entries', 'ledger/v2-twin']
const directions = Object.keys(jumpDays) as JumpDirection[]

const hasRetired: StatusCondition = status => status.served?.[0] === 2
const waits: StatusCondition = status => phaseOf(status) === 'waiting' && status.served?.[1] === 2

/** How long a trial lasts, and how long until an old version is retired. If shorter, a slow machine could mask a clock jump. */
const spanMs = 12_000
const span = `${spanMs / 1000}s`

describe('a clock that jumps a day', needs('faketime'), () => {
  useFakedClock()

  it.each(modules)('during the upgrade to %s does not stop it, and no acknowledged call is lost', module =>
    testClockJumps(module, sampleCases(`clock jumps, ${module}`, upgradePhases), directions)
  )

  it.each(directions)(
    '%s while the peer waits for an approval does not start the upgrade; only the approval starts it',
    async direction => {
      await network.publish(peer, await buildProposal({}))
      await peer.until('waits', waits)
      await clock.setDays(jumpDays[direction])
      // The peer runs its rules every 500 ms. It sends no status events while nothing changes, so poll its clock.
      const peerMs = async () => Date.parse((await peer.status()).clock.now)
      await expect
        .poll(async () => Math.abs((await peerMs()) - Date.now()), { timeout: 30_000 })
        .toBeGreaterThan(3_600_000)
      await expect.poll(peerMs, { timeout: 30_000 }).toBeGreaterThan((await peerMs()) + 1500)
      expect(waits(await peer.status())).toBe(true)
      await peer.control.approve(2)
      expect(await recoverAsOperator(peer, hasCommitted, direction)).toEqual([])
    }
  )

  it.each(directions)('%s during a trial does not commit the version early, nor stop the trial', async direction => {
    // Version 2 receives no calls, so the peer commits it when the `idle-commit` period ends.
    const proposal = await buildProposal({ stable: '100ms', health: `min-calls:1000,idle-commit:${span},timeout:1h` })
    await publishAndApprove(proposal)
    await peer.until('is on trial', status => phaseOf(status) === 'trial' && isServing(status))
    const begunMs = performance.now()
    await peer.stop()
    await clock.setDays(jumpDays[direction])
    await startWithFakedClock()
    await recoverAsOperator(peer, hasCommitted, direction)
    expect(performance.now() - begunMs).toBeGreaterThan(spanMs / 2)
  })

  it.each(directions)('%s while an old version is unused does not delay its retirement', async direction => {
    const proposal = await buildProposal({ retireAfter: span })
    const callers = createClassLedgerCallers()
    const load = callers.start(peer, 2)
    await publishAndApprove(proposal)
    await peer.until('has committed', hasCommitted)
    await load.stop()
    const calledMs = performance.now()
    await clock.setDays(jumpDays[direction])
    await peer.until('has retired version 1', hasRetired)
    expect(performance.now() - calledMs).toBeGreaterThan(spanMs / 2)
    await callers.add(peer, 2)
    await callers.check(peer, direction)
  })
})
