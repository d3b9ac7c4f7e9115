// Shared set-up and helpers for the tests of clock jumps.

import { cp, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { createLocalNetwork, type LocalNetwork, type LocalPeer, type PublishInit } from '@instar/cli/testing'
import { afterEach, beforeEach, expect } from 'vitest'
import { createClassLedgerCallers } from '../fixtures/ledger/callers.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createFakedClock, type FakedClock } from './faked-clock.js'
import { waitForPhase } from './moments.js'
import { hasUpgraded, isServing, phaseOf, recoverAsOperator, type StatusCondition } from './recover.js'

export const jumpDays = { forward: 1, back: -1 } as const
export type JumpDirection = keyof typeof jumpDays

export const hasCommitted: StatusCondition = status => hasUpgraded(status) && phaseOf(status) === 'committed'

export let network: LocalNetwork
export let peer: LocalPeer
export let clock: FakedClock

/** Gives each test a peer with a faked clock. */
export function useFakedClock(): void {
  beforeEach(async () => {
    network = await createLocalNetwork({ classes: [fixtureModule('ledger/v1')] })
    peer = network.addPeer('peer')
    clock = await createFakedClock(join(network.directory, 'clock'))
    await startWithFakedClock()
    await peer.until('serves', isServing)
  })
  afterEach(() => network.stop())
}

export const startWithFakedClock = (): Promise<void> =>
  peer.start({ env: clock.env, timing: { retryMinMs: 200, retryMaxMs: 1000, lookEveryMs: 500 } })

export const buildProposal = (over: Partial<PublishInit>): Promise<string> =>
  network.buildUpgrade(peer, {
    modules: [fixtureModule('ledger/v2')],
    schedule: 'manual',
    probation: '500ms',
    stable: '500ms',
    retireAfter: '1h',
    ...over
  })

export async function publishAndApprove(proposal: string): Promise<void> {
  await network.publish(peer, proposal)
  await peer.control.approve(2)
}

/**
 * Runs the upgrade once for each phase and direction, and makes the clock jump by a day in that phase. Asserts that the peer needs no
 * operator action, and loses no call.
 */
export async function testClockJumps(
  module: string,
  moments: readonly string[],
  ways: readonly JumpDirection[]
): Promise<void> {
  const proposal = await buildProposal({ modules: [fixtureModule(module)] })
  await peer.stop()
  const template = join(network.directory, 'template')
  await cp(peer.dataDirectory, template, { recursive: true })
  const results: string[] = []
  for (const moment of moments) {
    for (const direction of ways) {
      await peer.stop()
      await rm(peer.dataDirectory, { recursive: true })
      await cp(template, peer.dataDirectory, { recursive: true })
      await clock.setDays(0)
      await startWithFakedClock()
      await peer.until('serves', isServing)
      const { pid } = peer
      const where = `a day ${direction} at ${moment}, ${module}`
      const callers = createClassLedgerCallers()
      for (let i = 0; i < 10; i++) await callers.add(peer)
      const load = callers.start(peer, 2)
      const isDue = waitForPhase(peer, moment)
      const published = publishAndApprove(proposal)
      await isDue
      await clock.setDays(jumpDays[direction])
      await published
      const recoverySteps = await recoverAsOperator(peer, hasCommitted, where)
      await load.stop()
      await callers.check(peer, where)
      // With the clock set back by a day, the peer's new certificate is not valid yet. The peer correctly reports this as a clock
      // problem.
      await peer.until('reports no other problem', ({ problems }) =>
        problems.every(each => direction === 'back' && each.includes('check the clocks'))
      )
      expect([recoverySteps, peer.pid], where).toEqual([[], pid])
      results.push(`${where}: ${callers.acknowledged} acknowledged`)
    }
  }
  console.log(`clock jumps, ${module}: ${results.length} tried and passed\n${results.join('\n')}`)
}
