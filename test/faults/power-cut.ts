// These tests cut the power of the disk in each phase of an upgrade, and at random times. With the durability `disk`, every acknowledged
// call must survive. With `os`, the newest calls can be lost. After the power cut, the peer must start again and complete the upgrade.
// docs/internals/testing.md explains how the power is cut.

import { join } from 'node:path'
import { inspect } from 'node:util'
import { unlessAborted } from '@instar/formats'
import type { LocalNetwork, LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { createSeededRandom, sampleCases, seed } from '../draw.js'
import { needs } from '../fixtures/needs.js'
import { killNow, listHostPids } from '../fixtures/processes.js'
import { mountLoopDisk } from './loop-disk.js'
import { waitForPhase } from './moments.js'
import { planFault } from './planned-fault.js'
import { createPeerWithProposal } from './proposed.js'
import { approveAgain, hasUpgraded, isServing, phaseOf, recoverAsOperator, type StatusCondition } from './recover.js'
import { serviceOf } from './services.js'
import { copyExactly } from './template.js'
import { rehearsalTimeoutMs } from './stage.js'

/**
 * The names of the test cases that cut the power at a random time. The other cases name a phase of version 2, perhaps with a delay as in
 * `trial + 90 ms`. Or they name an exact step as `INSTAR_FAULTS` does, such as `after:running@2`.
 */
export const randomMoments = Array.from(
  { length: Number(process.env['INSTAR_POWER_CUTS'] ?? '6') },
  (_, i) => `moment ${i + 1}`
)
const phaseDelayMsMax = 30
const momentMsMax = 6000

/** Classifies a moment as a random time, an exact step, a phase with a delay, or a plain phase. */
const kindOf = (moment: string) => /^moment|:|\+/.exec(moment)?.[0]

/** Declares tests that cut the power during the upgrade to `module`, one for each sampled moment. With `back`, the peer also rolls back. */
export function describePowerCuts(
  durability: 'disk' | 'os',
  module: string,
  all: readonly string[],
  back = false
): void {
  const name = `${back ? 'rolling back from' : 'the way to'} ${module}, durability ${durability}`
  const moments = sampleCases(`power cuts on ${name}`, all, kindOf)
  describe(`the power is cut on ${name}:`, needs('root', 'e2fsprogs', 'loop devices'), () => {
    const service = serviceOf(module)
    let network: LocalNetwork
    let peer: LocalPeer
    let proposal: string
    let template: string
    const results: string[] = []

    beforeAll(async () => {
      ;({ network, peer, proposal, template } = await createPeerWithProposal(module, { stays: back, durability }))
    })
    afterAll(async () => {
      await network.stop()
      console.log(
        `power cuts, ${name}, seed ${seed}: ${moments.length} tried, ${results.length} passed\n${results.join('\n')}`
      )
    })

    it.each(moments)('%s', async moment => {
      await peer.stop()
      const disk = await mountLoopDisk(join(network.directory, 'image'), peer.dataDirectory, 64)
      try {
        copyExactly(template, peer.dataDirectory)
        await disk.sync()
        // To cut the power at an exact step, kill all processes at that step. They then write nothing more before the cut.
        const step = moment.includes(':') ? planFault(peer, `kill-all:${moment}`) : undefined
        await peer.start(step?.options)
        await peer.until('serves', isServing)
        const callers = service.createCallers()
        for (let i = 0; i < 10; i++) await callers.add(peer)
        const load = callers.start(peer, 3)
        const cut = disk.prepareCut()
        const isDue =
          step?.within(rehearsalTimeoutMs) ?? waitForMoment(peer, moment, createSeededRandom(`${name} ${moment}`))
        // The power cut can interrupt these commands, so ignore their errors.
        const published = publishAndApprove().catch((thrown: unknown) => thrown)
        await isDue.catch(async (cause: unknown) => {
          const { versions, problems } = await peer.status()
          throw new Error(`${moment} never came: ${inspect([await published, versions, problems])}`, { cause })
        })
        // Ignore all responses from now on, because the kernel can still report writes as successful after the simulated power cut.
        callers.listens = false
        await cut()
        if (peer.pid !== undefined) killNow(await listHostPids(peer.pid))
        await peer.kill()
        await Promise.all([load.stop(), published])
        callers.listens = true
        const { acknowledged } = callers
        await disk.mountAgain()
        const where = `power cut at ${moment}, ${name}, seed ${seed}`
        await peer.start()
        const again = await peer.until('is back', isServing)
        expect(
          again.problems.filter(each => !/version 2/i.test(each)),
          where
        ).toEqual([])
        // The rollback may begin at any moment now, so the callers must no longer expect the trial's writes to survive.
        if (back) callers.forgetTrial()
        const lost = await callers.checkLosses(peer, where)
        if (durability === 'disk') expect(lost, where).toBe(0)
        const found = phaseOf(again) ?? 'not heard of'
        // Repeat the commands, because the peer may have lost them in the power cut.
        await publishAndApprove().catch(() => undefined)
        if (back) {
          await recoverAsOperator(peer, hasRolledBack, where)
          await callers.check(peer, where)
          await peer.control.resume(2)
        }
        await recoverAsOperator(peer, hasUpgraded, where)
        await callers.check(peer, where)
        results.push(`${moment}: ${acknowledged} acknowledged, ${lost} lost, version 2 was ${found}`)
      } finally {
        await peer.kill()
        await disk.unmount()
      }
    })

    async function publishAndApprove(): Promise<void> {
      if ((await peer.status()).newest < 2) await network.publish(peer, proposal)
      const known = await peer.until('can be approved', ({ newest }) => newest === 2)
      // Do not approve a version on trial, because the approval would commit it immediately.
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

const phasesAfterSwitch = new Set(['trial', 'rollingBack', 'rolledBack'])
const hasRolledBack: StatusCondition = status => phaseOf(status) === 'rolledBack' && isServing(status)

async function waitForMoment(peer: LocalPeer, moment: string, random: () => number): Promise<void> {
  const isPhase = !moment.startsWith('moment ')
  const [phase = '', delay = '0'] = moment.split(' + ')
  if (isPhase)
    await unlessAborted(waitForPhase(peer, phase), AbortSignal.timeout(rehearsalTimeoutMs), () => new Error('too late'))
  await new Promise(resolve =>
    setTimeout(resolve, parseInt(delay) + random() * (isPhase ? phaseDelayMsMax : momentMsMax))
  )
}
