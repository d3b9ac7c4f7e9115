// In these tests, the authors halt version 2 or supersede it with version 3 (§4, §15). Each test pauses the upgrade in a different phase
// until the peer has received the authors' order.
// - Version 2 must then reach the phase that the protocol prescribes.
// - No caller of version 1 may see an error.
// - Every acknowledged call must have taken effect exactly once.

import { join } from 'node:path'
import { createLocalNetwork, type LocalNetwork } from '@instar/cli/testing'
import { afterEach, describe, expect, it } from 'vitest'
import { sampleCases } from '../draw.js'
import { createClassLedgerCallers } from '../fixtures/ledger/callers.js'
import { fixtureModule } from '../fixtures/modules.js'
import { isServing, phaseOf } from './recover.js'
import {
  type HaltablePhase,
  instar,
  load,
  network,
  pauseUpgradeInPhase,
  peer,
  phasesAfterHalt,
  startCalling,
  testHaltInPhase,
  useRepairedLedger,
  version3,
  waitTimeoutMs
} from './stops.js'

const all = Object.keys(phasesAfterHalt) as HaltablePhase[]

describe('version 2,', () => {
  useRepairedLedger()

  it.each(sampleCases('halts', all))('halted while it is %s', testHaltInPhase)

  it.each(sampleCases('repairs', all))('superseded while it is %s', async phase => {
    await pauseUpgradeInPhase(phase)
    await network.publish(peer, version3)
    const status = await peer.until(
      'runs the repair',
      each => each.running.version === 3 && phaseOf(each, 3) === 'committed' && isServing(each),
      waitTimeoutMs
    )
    expect(phaseOf(status) ?? 'superseded').toMatch(/^(superseded|committed|rolledBack)$/)
    await load.check(phase)
  })
})

describe('a transform that does not end', () => {
  let network: LocalNetwork
  afterEach(() => network.stop())
  afterEach(() => load.stop())

  it.each(['halted', 'superseded'] as const)(
    'is stopped when its version is %s, and leaves nothing behind',
    async how => {
      network = await createLocalNetwork({ classes: [fixtureModule('ledger/v1')] })
      const peer = network.addPeer('peer')
      await peer.start({ env: { NODE_ENV: 'planted: hangs' } })
      await peer.until('serves', isServing)
      const callers = createClassLedgerCallers()
      // Write only five ledger lines, so that the rehearsal succeeds: the faulty transform hangs at the seventh line.
      for (let i = 0; i < 5; i++) await callers.add(peer)
      const upgrade = { modules: [fixtureModule('ledger/v2-misbehaves')], schedule: 'manual', stable: '0s' }
      await network.upgrade(peer, { ...upgrade, retireAfter: '1h' })
      await peer.until('is rehearsed', ({ versions }) =>
        versions.some(each => each.phase === 'waiting' && each.reason?.includes('based on a rehearsal') === true)
      )
      const proposal = await network.buildUpgrade(peer, {
        modules: [fixtureModule('ledger/v3')],
        supersedes: 2,
        from: { 1: fixtureModule('ledger/v3-from-1') },
        stable: '0s',
        retireAfter: '1h'
      })
      for (let i = 0; i < 10; i++) await callers.add(peer)
      await peer.control.approve(2)
      await peer.until('transforms', status => phaseOf(status) === 'transforming')
      startCalling(peer, callers)
      if (how === 'halted') {
        await instar([
          ...['halt', '2', '--reason', 'it hangs', '--yes', '--keys', network.keysDirectory],
          ...['--data', peer.dataDirectory, '-o', join(network.directory, 'halt.json'), '--wait', '0s']
        ])
        const status = await peer.until('waits', each => phaseOf(each) === 'waiting' && isServing(each), waitTimeoutMs)
        expect(status.running.version).toBe(1)
        await load.check(how)
        startCalling(peer, callers)
      }
      await network.publish(peer, proposal)
      await peer.until(
        'runs the repair',
        each => each.running.version === 3 && phaseOf(each, 3) === 'committed' && isServing(each),
        waitTimeoutMs
      )
      await load.check(how)
    }
  )
})
