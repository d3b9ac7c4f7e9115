// Before an upgrade, a peer tries the transform on a copy of its real state (R13). If this rehearsal fails, the peer does not upgrade. If
// it succeeds, the peer announces how long calls will have to wait.

import { expect, it } from 'vitest'
import { modules } from '../fixtures/faulty/modules.js'
import { contains, insert, publish, scratchOf, startPeers, untilPhase } from './rehearse-state.js'

it('prevents a transform that fails on the state of this peer, and reports why', { timeout: 120_000 }, async () => {
  const [peer] = await startPeers('peer')
  for (const element of [1, 13]) await insert(peer!, element)
  await publish(peer!, modules.transformThrows)
  const { running, versions, host } = await untilPhase(peer!, 'failed')
  expect(running.version).toBe(1)
  expect(host.restarts).toBe(0)
  expect(versions.find(each => each.version === 2)?.reason).toMatch(
    /^its rehearsal on a copy of the state failed: .*planted: the transform stumbles over 13/
  )
  expect(await contains(peer!, 13)).toBe(true)
  expect(await scratchOf(peer!)).toEqual([])
})
