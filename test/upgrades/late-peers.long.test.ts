import { colorSet, countingColorSet, intSet } from '@instar/examples'
import type { LocalPeer } from '@instar/cli/testing'
import { describe, expect, test } from 'vitest'
import { intSetModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { deadlineMs, readJournalRecords, readVersionsRun, timing, untilCommitted } from './late-peers.js'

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
      await untilCommitted(peer, 2)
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
    await expect.poll(() => readVersionsRun(newcomer), { timeout: deadlineMs }).toEqual([2])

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
    await Promise.all([ahead!, newcomer].map(peer => untilCommitted(peer, 3)))
    expect((await behind!.status()).running.version).toBe(1)
    await expect.poll(() => readVersionsRun(newcomer), { timeout: deadlineMs }).toEqual([2, 3])
    const newest = client.object(countingColorSet, newcomer.id, { version: 3, deadlineMs })
    expect(await newest.countByColor()).toEqual({ red: 1, blue: 1 })
    expect(await old.contains(8)).toBe(true)

    await behind!.control.approve(2)
    await untilCommitted(behind!, 3)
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

describe('a peer that was down', () => {
  test('returns two versions behind, upgrades to both in one switch, and has the same state as a peer that was never down', async () => {
    await createNetwork({ classes: [intSetModule(1)] })
    const [here, twin, late] = await network.startPeers(['here', 'twin', 'late'], { timing })
    const client = await network.client()
    const both = [twin!, late!]
    const at1 = (peer: LocalPeer) => client.object(intSet, peer.id, { version: 1, deadlineMs })
    const at2 = (peer: LocalPeer) => client.object(colorSet, peer.id, { version: 2, deadlineMs })
    const at3 = (peer: LocalPeer) => client.object(countingColorSet, peer.id, { version: 3, deadlineMs })

    for (const set of both.map(at1)) {
      for (const x of [1, 2, 3, 4]) await set.insert(x)
      await set.delete(2)
    }
    await late!.kill()

    for (const version of [2, 3] as const) {
      await network.upgrade(here!, { modules: [intSetModule(version)], stable: '0s' })
      await Promise.all([here!, twin!].map(peer => untilCommitted(peer, version)))
    }
    // Poll, because the journal on disk can lag behind the status.
    await expect.poll(() => readVersionsRun(twin!), { timeout: deadlineMs }).toEqual([1, 2, 3])
    expect(await readVersionsRun(late!)).toEqual([1])

    // Wait until each peer has learned of the other's commit. Announcements are rate-limited, so this can take a few seconds.
    for (const peer of [here!, twin!])
      await peer.until('has heard of the other commit', ({ peers }) => peers.some(({ floor }) => floor === 3))
    await late!.start()
    await untilCommitted(late!, 3)
    // The late peer upgrades from version 1 directly to version 3, because the other peers have committed versions 2 and 3 (§14).
    await expect.poll(() => readVersionsRun(late!), { timeout: deadlineMs }).toEqual([1, 3])
    expect((await readJournalRecords(late!, 'walk')).map(({ body }) => body)).toMatchObject([{ from: 1, version: 3 }])
    expect((await late!.status()).served).toEqual((await twin!.status()).served)

    const answers = async (peer: LocalPeer) => ({
      version1: await Promise.all([1, 2, 3, 4, 5].map(x => at1(peer).contains(x))),
      version2: await Promise.all([1, 3, 4].map(x => at2(peer).getColor(x))),
      version3: await at3(peer).countByColor()
    })
    expect(await answers(late!)).toEqual(await answers(twin!))
    expect(await answers(late!)).toEqual({
      version1: [true, false, true, true, false],
      version2: ['blue', 'blue', 'blue'],
      version3: { blue: 3 }
    })
    for (const peer of both) {
      await at1(peer).insert(5)
      await at2(peer).insertColor(4, 'red')
      await at3(peer).insertColor(3, 'green')
      await at1(peer).delete(1)
    }
    expect(await answersAfter(late!)).toEqual(await answersAfter(twin!))
    expect(await answersAfter(late!)).toEqual([{ blue: 1, green: 1, red: 1 }, 'red', 'green', 'blue', false])

    async function answersAfter(peer: LocalPeer) {
      const set = at3(peer)
      return [
        await set.countByColor(),
        await set.getColor(4),
        await set.getColor(3),
        await set.getColor(5),
        await set.contains(1)
      ]
    }
  })
})
