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

it('holds a patch whose readEntry refuses a stored entry, until that entry is gone', { timeout: 120_000 }, async () => {
  const [peer] = await startPeers('peer')
  for (const element of [1, 13]) await insert(peer!, element)
  await publish(peer!, modules.patchRefusesEntry)
  const { running, versions } = await peer!.until('has replayed', status => status.replay !== undefined)
  const evidence = 'the new readEntry refuses the entry "items/13": planted: 13 is unreadable'
  expect(running.version).toBe(1)
  expect(versions.find(each => each.version === 2)?.reason).toContain(evidence)
  expect(await scratchOf(peer!)).toEqual([])
  await expect(peer!.control.rehearse(2)).rejects.toThrow(evidence)

  await peer!.control.call({ method: 'delete', args: [13], version: 1, timeoutMs: 20_000 })
  expect((await peer!.control.rehearse(2)).replay).toEqual({ isOfEntries: true, reads: 2, differences: [] })
  await untilPhase(peer!, 'committed')
})
