// These tests fill the disk of a peer in each phase of an upgrade, while clients call the peer. When the status reports the full disk, the
// test frees the space again. The peer must not crash or need a restart, every acknowledged call must remain, and the upgrade must
// continue.

import type { LocalNetwork, LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { sampleCases } from '../draw.js'
import { needs } from '../fixtures/needs.js'
import { mountSmallDisk } from '../fixtures/small-disk.js'
import { waitForPhase } from './moments.js'
import { createPeerWithProposal } from './proposed.js'
import { approveAgain, hasUpgraded, isServing, phaseOf, recoverAsOperator, type StatusCondition } from './recover.js'
import { serviceOf } from './services.js'
import { copyExactly } from './template.js'

const diskMebibytes = 64

const reportsFullDisk: StatusCondition = ({ problems, versions }) =>
  [...problems, ...versions.map(each => each.reason ?? '')].some(each =>
    /is full|nearly full|has 0 bytes free|ENOSPC|No space/i.test(each)
  )
const hasRolledBack: StatusCondition = status => phaseOf(status) === 'rolledBack' && isServing(status)
const phasesAfterSwitch = new Set(['trial', 'rollingBack', 'rolledBack'])

/** Declares tests that fill the disk during the upgrade to `module`, one for each sampled phase. With `back`, the peer also rolls back. */
export function describeFullDisk(module: string, all: readonly string[], back = false): void {
  const moments = sampleCases(`full disk, ${module}, ${back}`, all)
  describe(`the disk is full on the way to ${module}, and back: ${back}`, needs('root'), () => {
    const service = serviceOf(module)
    let network: LocalNetwork
    let peer: LocalPeer
    let proposal: string
    let template: string
    const results: string[] = []

    beforeAll(async () => {
      ;({ network, peer, proposal, template } = await createPeerWithProposal(module, { stays: back }))
    })
    afterAll(async () => {
      await network.stop()
      console.log(`full disk, ${module}: ${moments.length} tried, ${results.length} passed\n${results.join('\n')}`)
    })

    it.each(moments)('%s', async moment => {
      await peer.stop()
      const disk = await mountSmallDisk(peer.dataDirectory, diskMebibytes)
      let load: { stop(): Promise<unknown> } | undefined
      try {
        copyExactly(template, peer.dataDirectory)
        await peer.start()
        await peer.until('serves', isServing)
        const { pid } = peer
        const callers = service.createCallers()
        for (let i = 0; i < 10; i++) await callers.add(peer)
        load = callers.start(peer, 2)
        const isDue = waitForPhase(peer, moment)
        const published = publishAndApprove().catch(() => undefined)
        await isDue
        await disk.fill()
        const full = await peer.until('says that its disk is full', reportsFullDisk)
        await disk.free()
        await published
        const where = `full at ${moment}, ${module}`
        // Repeat the operator's commands, because they may have failed while the disk was full.
        if (back) {
          await publishAndApprove()
          await recoverAsOperator(peer, hasRolledBack, where)
          callers.forgetTrial()
          await peer.control.resume(2)
        } else if ((await peer.status()).running.version < 2) await publishAndApprove()
        const recoverySteps = await recoverAsOperator(peer, hasUpgraded, where)
        await load.stop()
        await callers.check(peer, where)
        await peer.until('reports no problem', ({ problems }) => problems.length === 0)
        expect(peer.pid, `${where}: the same process`).toBe(pid)
        // Restart the peer, because a write that the full disk truncated may cause harm only when the file is read again.
        await peer.stop()
        await peer.start()
        await peer.until('serves after a restart', status => hasUpgraded(status) && status.problems.length === 0)
        await callers.check(peer, `${where}, after a restart`)
        const phase = phaseOf(full) ?? 'not heard of'
        results.push(
          `${moment}: version 2 was ${phase}, ${callers.acknowledged} acknowledged; ${recoverySteps.join('; ')}`
        )
      } finally {
        // After a failure, the calls of this case must not reach the peer of the next case.
        await load?.stop().catch(() => undefined)
        await peer.kill()
        await disk.unmount()
      }
    })

    /** Publishes version 2 if necessary, and approves it. In rollback tests, also orders the rollback. */
    async function publishAndApprove(): Promise<void> {
      if ((await peer.status()).newest < 2) await network.publish(peer, proposal)
      const known = await peer.until('can be approved', ({ newest }) => newest === 2)
      if (!phasesAfterSwitch.has(phaseOf(known) ?? '')) await approveAgain(peer)
      if (!back) return
      const status = await peer.until(
        'is on trial',
        each => phasesAfterSwitch.has(phaseOf(each) ?? '') && isServing(each)
      )
      if (phaseOf(status) === 'trial') await service.rollBack(peer).catch(() => undefined)
    }
  })
}
