// These tests set the wall clock of a peer one day forward or back, in each phase of an upgrade, while clients call the peer.
// - The peer must not lose acknowledged data.
// - The upgrade must continue without help.
// - A clock jump must not change how long a trial lasts, or when an old version is retired.
//
// Decision 48 explains how the peer treats dates.

import { cp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createLocalNetwork, type LocalNetwork, type LocalPeer, type PublishInit } from '@instar/local-network'
import { afterEach, beforeEach, describe, expect, it } from 'vitest'
import { createCallers } from '../fixtures/ledger/callers.js'
import { fixtureModule } from '../fixtures/modules.js'
import { allOrOne, runsEverything } from '../fixtures/selection.js'
import { createFakedClock, whatClocksLack, type FakedClock } from './faked-clock.js'
import { recover, hasUpgraded, isServing, phaseOf, type Goal } from './recover.js'
import { inPhases, reaches } from './moments.js'

const lacks = await whatClocksLack()
if (lacks !== undefined) console.warn(`Tests with clock jumps are skipped: ${lacks}.`)

const modules = ['ledger/v2', 'ledger/v2-entries', 'ledger/v2-twin']
const days = { forward: 1, back: -1 } as const
const directions = Object.keys(days) as (keyof typeof days)[]

const hasCommitted: Goal = status => hasUpgraded(status) && phaseOf(status) === 'committed'
const hasRetired: Goal = status => status.served?.[0] === 2
const waits: Goal = status => phaseOf(status) === 'waiting' && status.served?.[1] === 2

/** How long a trial lasts, and how long until an old version is retired. If shorter, a slow machine could mask a clock jump. */
const spanMs = 12_000
const span = `${spanMs / 1000}s`

describe.runIf(lacks === undefined)('a clock that jumps a day', () => {
  let network: LocalNetwork
  let peer: LocalPeer
  let clock: FakedClock

  beforeEach(async () => {
    network = await createLocalNetwork({ classes: [fixtureModule('ledger/v1')] })
    peer = network.addPeer('peer')
    clock = await createFakedClock(join(network.directory, 'clock'))
    await start()
    await peer.until('serves', isServing)
  })
  afterEach(() => network.stop())

  const start = (): Promise<void> =>
    peer.start({ env: clock.env, timing: { retryMinMs: 200, retryMaxMs: 1000, lookEveryMs: 500 } })

  const build = (over: Partial<PublishInit>): Promise<string> =>
    network.buildUpgrade(peer, {
      modules: [fixtureModule('ledger/v2')],
      schedule: 'manual',
      probation: '500ms',
      stable: '500ms',
      retireAfter: '1h',
      ...over
    })

  async function publishAndApprove(proposal: string): Promise<void> {
    await network.publish(peer, proposal)
    await peer.control.approve(2)
  }

  it.each(allOrOne(modules))(
    'in each phase of the upgrade to %s does not stop it, and no acknowledged call is lost',
    async module => {
      const proposal = await build({ modules: [fixtureModule(module)] })
      await peer.stop()
      const template = join(network.directory, 'template')
      await cp(peer.dataDirectory, template, { recursive: true })
      const results: string[] = []
      for (const moment of allOrOne(inPhases, each => each === 'trial')) {
        for (const direction of allOrOne(directions)) {
          await peer.stop()
          await rm(peer.dataDirectory, { recursive: true })
          await cp(template, peer.dataDirectory, { recursive: true })
          await clock.setDays(0)
          await start()
          await peer.until('serves', isServing)
          const { pid } = peer
          const where = `a day ${direction} at ${moment}, ${module}`
          const callers = createCallers()
          for (let i = 0; i < 10; i++) await callers.add(peer)
          const load = callers.start(peer, 2)
          const isDue = reaches(peer, moment)
          const published = publishAndApprove(proposal)
          await isDue
          await clock.setDays(days[direction])
          await published
          const took = await recover(peer, hasCommitted, where)
          await load.stop()
          await callers.check(peer, where)
          // With the clock set back by a day, the peer's new certificate is not valid yet. The peer correctly reports this as a clock
          // problem.
          await peer.until('reports no other problem', ({ problems }) =>
            problems.every(each => direction === 'back' && each.includes('check the clocks'))
          )
          expect([took, peer.pid], where).toEqual([[], pid])
          results.push(`${where}: ${callers.acknowledged} acknowledged`)
        }
      }
      console.log(`clock jumps, ${module}: ${results.length} tried and passed\n${results.join('\n')}`)
    }
  )

  it.runIf(runsEverything).each(directions)(
    '%s while the peer waits for an approval does not start the upgrade; only the approval starts it',
    async direction => {
      await network.publish(peer, await build({}))
      await peer.until('waits', waits)
      await clock.setDays(days[direction])
      // The peer runs its rules every 500 ms. It sends no status events while nothing changes, so poll its clock.
      const peerMs = async () => Date.parse((await peer.status()).clock.now)
      await expect
        .poll(async () => Math.abs((await peerMs()) - Date.now()), { timeout: 30_000 })
        .toBeGreaterThan(3_600_000)
      await expect.poll(peerMs, { timeout: 30_000 }).toBeGreaterThan((await peerMs()) + 1500)
      expect(waits(await peer.status())).toBe(true)
      await peer.control.approve(2)
      expect(await recover(peer, hasCommitted, direction)).toEqual([])
    }
  )

  it.runIf(runsEverything).each(directions)(
    '%s during a trial does not commit the version early, nor stop the trial',
    async direction => {
      // Version 2 receives no calls, so the peer commits it when the `idle-commit` period ends.
      const proposal = await build({ stable: '100ms', health: `min-calls:1000,idle-commit:${span},timeout:1h` })
      await publishAndApprove(proposal)
      await peer.until('is on trial', status => phaseOf(status) === 'trial' && isServing(status))
      const begunMs = performance.now()
      await peer.stop()
      await clock.setDays(days[direction])
      await start()
      await recover(peer, hasCommitted, direction)
      expect(performance.now() - begunMs).toBeGreaterThan(spanMs / 2)
    }
  )

  it.runIf(runsEverything).each(directions)(
    '%s while an old version is unused does not delay its retirement',
    async direction => {
      const proposal = await build({ retireAfter: span })
      const callers = createCallers()
      const load = callers.start(peer, 2)
      await publishAndApprove(proposal)
      await peer.until('has committed', hasCommitted)
      await load.stop()
      const calledMs = performance.now()
      await clock.setDays(days[direction])
      await peer.until('has retired version 1', hasRetired)
      expect(performance.now() - calledMs).toBeGreaterThan(spanMs / 2)
      await callers.add(peer, 2)
      await callers.check(peer, direction)
    }
  )
})
