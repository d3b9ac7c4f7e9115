// In these tests, the transform function of version 2 converts six lines of the state, and then throws, hangs, exits, loops or exhausts the
// memory.
// - The fault happens in the rehearsal of the upgrade, or only in the real upgrade.
// - Version 1 must lose no call, and the status must say what happened.
// - Without the fault, the upgrade must continue.

import { afterAll, describe, expect, it } from 'vitest'
import { createClassLedgerCallers } from '../fixtures/ledger/callers.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { hasUpgraded, isServing, phaseOf, recoverAsOperator } from './recover.js'

const timing = {
  retryMinMs: 200,
  retryMaxMs: 500,
  upgradeAttemptsMax: 2,
  transformMs: 3000,
  stallMs: 3000,
  heapMiB: 96,
  memoryMiB: 512
}
const waitTimeoutMs = 180_000

const failedPhases = ['failed', 'introduceFailed']

/** Declares a test for each of these faults of a module's transform. */
export function describeBadTransform(module: string, when: string, faults: readonly string[]): void {
  describe(`the transform of ${module}, ${when}`, () => {
    const results: string[] = []
    afterAll(() => {
      console.log(`${module}, ${when}: ${faults.length} tried, ${results.length} passed\n${results.join('\n')}`)
    })

    it.each(faults)('%s: no acknowledged call is lost, and the upgrade completes afterwards', async what => {
      await createNetwork({ classes: [fixtureModule('ledger/v1')] })
      const peer = network.addPeer('peer')
      await peer.start({ timing, env: { NODE_ENV: `planted: ${what}${when === 'for real' ? ' for real' : ''}` } })
      await peer.until('serves', isServing)
      const callers = createClassLedgerCallers()
      for (let i = 0; i < 10; i++) await callers.add(peer)
      const load = callers.start(peer, 2)
      let ended: string
      try {
        await network.upgrade(peer, { modules: [fixtureModule(module)], stable: '0s', retireAfter: '1h' })
        const status = await peer.until(
          'is given up',
          each => failedPhases.includes(phaseOf(each) ?? ''),
          waitTimeoutMs
        )
        const { reason = '' } = status.versions.find(each => each.version === 2) ?? {}
        expect(reason, what).toMatch(/stumbles|ms|exit code|exited with code|memory|SIG|heap|event loop/)
        expect(reason.includes('rehearsal on a copy'), reason).toBe(when === 'seen by its rehearsal')
        ended = `${phaseOf(status) ?? ''}, ${reason}`
      } finally {
        await load.stop()
      }
      expect((await peer.status()).running.version).toBe(1)
      await callers.check(peer, what)
      await peer.stop()
      await peer.start()
      await recoverAsOperator(peer, hasUpgraded, what)
      await callers.check(peer, what)
      results.push(`${what}: ${ended}`)
    })
  })
}
