// These tests kill the process of a peer (SIGKILL) before and after each step of an upgrade. A single peer goes through all steps: after
// each restart, it continues the upgrade until the next kill.

import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { modules } from '../fixtures/faulty/modules.js'
import { killNow, listHostPids } from '../fixtures/processes.js'
import { createWriteChecker, type WriteChecker } from '../fixtures/witness.js'
import { retryIfFailed } from './recover.js'

/**
 * The steps of an upgrade, in order. The test kills the peer before or after each step. The list omits steps that would duplicate a kill
 * point:
 * - The peer writes `running` and `trial` together.
 * - The first `switchHost` directly follows `introducing`.
 */
export const killPoints = {
  before: [
    'fetchBundle',
    'rehearse@2',
    'introducing@2',
    'switchHost@2',
    'introduced@2',
    'evaluateSchedule@2',
    'preparing@2',
    'switchHost@2',
    'draining@2',
    'transforming@2',
    'activating@2',
    'running@2',
    'committed@2',
    'retired@1'
  ],
  after: [
    'fetchBundle',
    'rehearse@2',
    'switchHost@2',
    'introduced@2',
    'evaluateSchedule@2',
    'preparing@2',
    'switchHost@2',
    'draining@2',
    'transforming@2',
    'activating@2',
    'trial@2',
    'committed@2',
    'retired@1'
  ]
}

/** Declares tests that kill one peer at these steps of its first start, and then at these steps of its upgrade. */
export function describePeerKills(
  side: keyof typeof killPoints,
  atItsFirstStart: readonly string[],
  steps: readonly string[]
): void {
  describe(`a peer that is killed ${side}`, () => {
    let network: LocalNetwork
    let author: LocalPeer
    let victim: LocalPeer
    let witness: WriteChecker

    beforeAll(async () => {
      network = await createLocalNetwork({ classes: [modules.intSet] })
      author = network.addPeer('author')
      victim = network.addPeer('victim')
      await author.start()
      witness = createWriteChecker([1, 2])
    })
    afterAll(() => network.stop())

    /** Starts the peer with a planned kill. Calls the peer until it is killed. */
    async function dieAt(moment: string): Promise<void> {
      const isReady = await victim.start({ faults: `kill:${side}:${moment}` }).then(
        () => true,
        () => false
      )
      if (isReady) await witness.watch(victim)
      await victim.ended()
      expect(victim.lastEnd).toMatchObject({ signal: 'SIGKILL' })
    }

    it.each(atItsFirstStart)('%s at its first start ends as planned', dieAt)

    it('serves version 1 once it runs long enough', async () => {
      await victim.start()
      await victim.until('serves', status => status.served !== undefined)
      for (let i = 0; i < 20; i++) await witness.write(victim)
      const status = await witness.checkAll(victim)
      expect(status).toMatchObject({ running: { version: 1 }, served: [1, 1], problems: [] })
      await victim.kill()
    })

    it.each(steps.map((moment, i) => ({ moment, i })))(
      '$moment still has the old or the new version, with all data',
      async ({ moment, i }) => {
        if (moment === 'retired@1') await author.control.resume(2)
        const dead = dieAt(moment)
        const publish = async (): Promise<void> => {
          const upgrade = { modules: [modules.slowTransform], stable: '300ms', retireAfter: '0s' }
          await network.publish(author, await network.buildUpgrade(author, upgrade))
          // Keep the author's peer at version 1, so that the tested peer must keep serving that version. The test can then kill the tested
          // peer after it commits version 2, but before it stops serving version 1.
          await author.control.hold(2)
        }
        await Promise.all([dead, i === 0 ? publish() : undefined])
      }
    )

    it('completes the upgrade, with every acknowledged element', async () => {
      await victim.start()
      await victim.until('serves version 2 alone', status => status.served?.[0] === 2)
      const status = await witness.checkAll(victim)
      expect(status).toMatchObject({ running: { version: 2 }, served: [2, 2], problems: [] })
      expect(witness.acknowledged.size).toBeGreaterThan(20)
    })
  })
}

/**
 * Declares tests that kill only the newest host process of one peer, in each of these phases. The tests in kills.ts kill all its hosts, or
 * the peer itself.
 */
export function describeHostKills(stages: readonly string[]): void {
  describe('a peer whose host is killed', () => {
    let network: LocalNetwork
    let peer: LocalPeer
    let witness: WriteChecker

    beforeAll(async () => {
      network = await createLocalNetwork({ classes: [modules.intSet] })
      peer = network.addPeer('peer')
      await peer.start({ timing: { upgradeAttemptsMax: 100, retryMinMs: 1000, retryMaxMs: 1000 } })
      witness = createWriteChecker([1, 2])
      await peer.until('serves', status => status.served !== undefined)
      for (let i = 0; i < 20; i++) await witness.write(peer)
    })
    afterAll(() => network.stop())

    /** Resolves when version 2 reaches this phase. Also holds all upgrades that have not begun, so that the peer does not try the upgrade a second time. */
    async function reached(phase: string): Promise<void> {
      for await (const event of peer.control.events()) {
        if (event.type !== 'phase' || event.version !== 2) continue
        if (event.phase === phase) return
        if (event.phase === 'preparing') await peer.control.hold('all')
      }
      throw new Error(`it stopped before version 2 was ${phase}`)
    }

    async function goOn(): Promise<void> {
      await retryIfFailed(peer)
      await peer.control.changePolicy({ unset: ['hold'] })
    }

    it('while it introduces version 2 still serves version 1, and introduces version 2 when the operator resumes it', async () => {
      await peer.control.hold('all')
      const introducing = reached('introducing')
      await network.upgrade(peer, { modules: [modules.slowTransform], stable: '1s' })
      await introducing
      killNow(await listHostPids(peer.pid!))
      await peer.until('has its host again', ({ host }) => host.pid !== undefined)
      await witness.write(peer)
      await witness.checkAll(peer)
      await retryIfFailed(peer)
      await peer.until('introduced it', ({ served }) => served?.[1] === 2)
      await witness.checkAll(peer)
    })

    it.each(stages)('while version 2 is %s still has the old or the new version, with all data', async stage => {
      // If the last kill came too late, version 2 already runs. In this case, kill the processes that run version 2.
      if ((await peer.status()).running.version === 1) {
        const seen = reached(stage)
        await goOn()
        await seen
      }
      const hosts = await listHostPids(peer.pid!)
      killNow(hosts.slice(-1))
      if (stage === 'preparing') await peer.control.hold('all')
      await peer.until('serves', ({ served, host }) => served !== undefined && host.pid !== undefined)
      await witness.write(peer)
      await witness.checkAll(peer)
    })

    it('completes the upgrade in the end, with every acknowledged element', async () => {
      await goOn()
      await peer.until('runs version 2', ({ running }) => running.version === 2)
      expect((await witness.checkAll(peer)).problems).toEqual([])
    })
  })
}
