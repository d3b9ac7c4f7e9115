// Shared set-up and helpers for the tests of faulty host processes.

import { omitUndefined } from '@instar/formats'
import type { LocalPeer } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import { afterAll, afterEach, beforeAll, expect } from 'vitest'
import type { LedgerCallers } from '../fixtures/ledger/callers.js'
import { startSteadyLoad, type SteadyLoad } from './keep-adding.js'
import { approveAgain, hasUpgraded, isServing, phaseOf, recoverAsOperator } from './recover.js'
import { createPeerFixture, type FaultSetup, type PeerFixture } from './stage.js'

const timing = {
  retryMinMs: 200,
  // If a host runs this long without a crash, the peer resets its crash count.
  retryMaxMs: 30_000,
  upgradeAttemptsMax: 1,
  drainMs: 2000,
  loadMs: 10_000,
  transformMs: 3000,
  stallMs: 3000,
  heapMiB: 96,
  memoryMiB: 512
}
export const faultyHostSetup: Omit<FaultSetup, 'from'> = {
  module: 'ledger/v2-faulty',
  back: 'transform',
  stable: '1h',
  timing
}
export const waitTimeoutMs = 120_000

export const version2ReasonOf = ({ versions }: PeerStatus): string =>
  versions.find(each => each.version === 2)?.reason ?? ''

/** A test case: a fault to inject, and the phase and reason that the status must then show for version 2. */
export interface FaultCase {
  readonly planted: string
  readonly ends: RegExp
  readonly reason?: RegExp
}
export const faultCase = (planted: string, ends: RegExp, reason?: RegExp): FaultCase => ({
  planted,
  ends,
  ...omitUndefined({ reason })
})

export let load: SteadyLoad | undefined

/** Creates one network that all cases of a suite share, because starting a network per case would be slow. */
export function useFaultSuite(from: FaultSetup['from'], name: string, over: Partial<FaultSetup> = {}) {
  const results: string[] = []
  let tried = 0
  let passed = 0
  let stage: PeerFixture
  beforeAll(async () => {
    stage = await createPeerFixture({ ...faultyHostSetup, ...over, from })
  })
  afterEach(() => load?.stop())
  afterAll(async () => {
    console.log(`hosts, ${name}: ${tried} tried, ${passed} passed\n${results.join('\n')}`)
    await stage.stop()
  })

  return {
    get stage() {
      return stage
    },
    get peer(): LocalPeer {
      return stage.peer
    },
    async begin({ planted }: FaultCase, load = true): Promise<LedgerCallers> {
      tried++
      const callers = await stage.reset({ env: { NODE_ENV: `planted: ${planted}` } })
      if (load) startCalling(stage.peer, callers)
      return callers
    },
    /** Asserts that version 2 reaches the expected phase and reason, and that no caller of version 1 has seen an error. */
    async expectEnd({ planted, ends, reason = /^/ }: FaultCase): Promise<PeerStatus> {
      const status = await stage.peer.until(
        `stands, ${planted}`,
        each => ends.test(phaseOf(each) ?? '') && reason.test(version2ReasonOf(each)) && isServing(each),
        waitTimeoutMs
      )
      await load?.check(planted)
      results.push(`${planted}: ${phaseOf(status) ?? ''}, ${version2ReasonOf(status)}`)
      return status
    },
    async expectRecovery(callers: LedgerCallers, { planted }: FaultCase): Promise<void> {
      const { peer } = stage
      await load?.stop()
      await peer.stop()
      await peer.start()
      startCalling(peer, callers)
      if (from === 'trial') {
        await peer.until('rolled back', each => phaseOf(each) === 'rolledBack' && isServing(each), waitTimeoutMs)
        expect((await peer.status()).running.version).toBe(1)
      }
      await approveAgain(peer)
      await recoverAsOperator(peer, hasUpgraded, planted)
      await load?.check(`${planted}, gone`)
      passed++
    }
  }
}

export function startCalling(
  peer: LocalPeer,
  callers: LedgerCallers,
  how: Parameters<typeof startSteadyLoad>[2] = { alsoNew: true }
): void {
  load = startSteadyLoad(peer, callers, how)
}

/** Triggers a fault twice during the trial, and asserts that the second crash makes the peer roll back. */
export async function expectRollbackAfterTwoCrashes(
  suite: ReturnType<typeof useFaultSuite>,
  each: FaultCase
): Promise<void> {
  const callers = await suite.begin(each)
  const { peer, stage } = suite
  const by = await stage.network.client()
  await callers.add(peer, 2, { by, isPoison: true, timeoutMs: 30_000 })
  const status = await peer.until('has met the fault', now => now.host.restarts > 0 && isServing(now), waitTimeoutMs)
  expect(phaseOf(status)).toBe('trial')
  await callers.add(peer, 2, { by, isPoison: true, timeoutMs: 30_000 })
  await by.close()
  await suite.expectEnd(each)
  await suite.expectRecovery(callers, each)
}
