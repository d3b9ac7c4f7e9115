import { colorSet, countingColorSet, intSet } from '@instar/examples'
import { describe, expect, test } from 'vitest'
import { intSetModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { deadlineMs, settledAt, timing, versionsRun } from './late-peers.js'

describe('a new peer', () => {
  test('joins a mixed network at the newest committed version, serves every version that others serve, and takes part in the next upgrade', async () => {
    await createNetwork({ classes: [intSetModule(1)] })
    const [ahead, behind, also] = await network.startPeers(['ahead', 'behind', 'also ahead'], { timing })
    const before = await network.client()
    await before.object(intSet, behind!.id, { version: 1, deadlineMs }).insert(1)
    await network.upgrade(ahead!, { modules: [intSetModule(2)], schedule: 'manual', stable: '0s' })
    await behind!.until('has heard of version 2', status => status.newest === 2)
    // A newcomer starts at a version only if more than half of the peers have committed it.
    for (const peer of [ahead!, also!]) {
      await peer.until('has heard of version 2', status => status.newest === 2)
      await peer.control.approve(2)
      await settledAt(peer, 2)
    }
    for (const peer of [ahead!, also!, behind!])
      await peer.until(
        'sees who has upgraded',
        ({ floor, peers }) => [floor, ...peers.map(each => each.floor)].filter(each => each === 2).length === 2
      )

    const newcomer = network.addPeer('newcomer')
    await newcomer.start({ timing })
    const joined = await newcomer.until('serves', status => status.served !== undefined)
    expect(joined).toMatchObject({ running: { version: 2 }, floor: 2, newest: 2, served: [1, 2] })
    expect((await behind!.status()).running.version).toBe(1)
    await expect.poll(() => versionsRun(newcomer), { timeout: deadlineMs }).toEqual([2])

    const client = await network.client()
    const old = client.object(intSet, newcomer.id, { version: 1, deadlineMs })
    const young = client.object(colorSet, newcomer.id, { version: 2, deadlineMs })
    expect(await old.contains(1)).toBe(false)
    await young.insertColor(7, 'red')
    expect(await old.contains(7)).toBe(true)
    await old.insert(8)
    expect(await young.getColor(8)).toBe('blue')

    // Publish version 3 while one peer still runs version 1. The new peer takes part in this upgrade like the others.
    await network.upgrade(newcomer, { modules: [intSetModule(3)], stable: '0s' })
    await Promise.all([ahead!, newcomer].map(peer => settledAt(peer, 3)))
    expect((await behind!.status()).running.version).toBe(1)
    await expect.poll(() => versionsRun(newcomer), { timeout: deadlineMs }).toEqual([2, 3])
    const newest = client.object(countingColorSet, newcomer.id, { version: 3, deadlineMs })
    expect(await newest.countByColor()).toEqual({ red: 1, blue: 1 })
    expect(await old.contains(8)).toBe(true)

    await behind!.control.approve(2)
    await settledAt(behind!, 3)
    const all = await newcomer.until(
      'sees everyone at version 3',
      status => status.peers.length === 3 && status.peers.every(peer => peer.floor === 3)
    )
    expect(all.served).toEqual([1, 3])
    expect(await client.object(countingColorSet, behind!.id, { version: 3, deadlineMs }).countByColor()).toEqual({
      blue: 1
    })
  })
})
