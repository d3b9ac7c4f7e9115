import type { CallError } from '@instar/formats'
import { colorSet, intSet } from '@instar/examples'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterEach, describe, expect, test } from 'vitest'
import { intSetModule } from '../fixtures/modules.js'

let network: LocalNetwork
afterEach(() => network.stop())

async function callersOf(peer: LocalPeer) {
  const [old, young] = [await network.client(), await network.client()]
  return {
    /** A client for version 1. After the upgrade, a simulation object answers its calls. */
    o: old.object(intSet, peer.id, { version: 1, deadlineMs: 60_000 }),
    /** A client for version 2. Before the upgrade, a simulation object answers its calls. */
    so: young.object(colorSet, peer.id, { version: 2, deadlineMs: 60_000 })
  }
}

async function startPeers(names: readonly string[]): Promise<readonly LocalPeer[]> {
  network = await createLocalNetwork({ classes: [intSetModule(1)] })
  return network.startPeers(names)
}

async function introduceVersion2(peers: readonly LocalPeer[]): Promise<void> {
  const via = peers.at(-1)!
  await network.upgrade(via, { modules: [intSetModule(2)], schedule: 'manual', stable: '0s', retireAfter: '0s' })
  await Promise.all(peers.map(peer => peer.until('serves version 2', status => status.served?.[1] === 2)))
}

async function upgrade(peer: LocalPeer): Promise<void> {
  await peer.control.approve(2)
  await peer.until('runs version 2', status => status.running.version === 2)
}

describe('reference example A', () => {
  test('gives the answers of A1 to A7 to callers of both versions, and never red for a blue element', async () => {
    const [peer, behind] = await startPeers(['calls', 'still-at-version-1'])
    await introduceVersion2([peer!, behind!])
    const { o, so } = await callersOf(peer!)

    // Example A1: version 1 stores no colours, so the peer must refuse to insert a red element. It gives the reason, and changes nothing
    // (R8).
    await expect(so.insertColor(1, 'red')).rejects.toMatchObject({
      code: 'Disallowed',
      detail: { executed: 'no', reason: expect.stringContaining('only blue can be kept') as string }
    })
    expect(await o.contains(1)).toBe(false)
    await so.insertColor(1, 'blue')
    expect(await o.contains(1)).toBe(true)

    // Example A2: an element that is deleted at version 1 is also gone at version 2.
    await o.delete(1)
    expect(await so.contains(1)).toBe(false)

    // Examples A3 and A4: an element that is inserted at version 1 is blue.
    await o.insert(1)
    expect(await so.getColor(1)).toBe('blue')

    // Example A5: the upgrade changes no answer (R10).
    await o.insert(5)
    await o.delete(5)
    const answers = async () => ({
      version1: await Promise.all([o.contains(1), o.contains(5)]),
      version2: await Promise.all([so.contains(1), so.getColor(1), so.contains(5)]),
      // The message of an error also names the part of the peer that answered, so compare only the code and the reason.
      absent: await so
        .getColor(5)
        .catch((thrown: unknown) => [(thrown as CallError).code, (thrown as CallError).detail.reason])
    })
    const before = await answers()
    await upgrade(peer!)
    expect(await answers()).toEqual(before)
    expect(before).toEqual({
      version1: [true, false],
      version2: [true, 'blue', false],
      absent: ['Failed', '5 is not in the set']
    })

    // Example A6: after the upgrade, an element that is inserted at version 1 is still blue.
    await o.insert(2)
    expect(await so.getColor(2)).toBe('blue')

    // Example A7: if a red element is deleted and inserted again at version 1, it is blue.
    await so.insertColor(3, 'red')
    expect(await so.getColor(3)).toBe('red')
    await o.delete(3)
    expect(await so.contains(3)).toBe(false)
    await o.insert(3)
    expect(await so.getColor(3)).toBe('blue')

    // If version 1 inserts an element that already exists, the element keeps its colour.
    await so.insertColor(3, 'red')
    await o.insert(3)
    expect(await so.getColor(3)).toBe('red')
    // The contract lists the methods that the peer always refuses, so that callers know them in advance (R8).
    const { role, methods } = await (await network.client()).describe(peer!.id, { className: 'IntSet', version: 1 })
    expect(role).toBe('past')
    expect(methods).toContainEqual({
      name: 'size',
      kind: 'query',
      disallowed: 'a colour set cannot say how many elements it has'
    })
    expect(methods).toContainEqual({ name: 'contains', kind: 'query' })
    await expect(o.size()).rejects.toMatchObject({ code: 'Disallowed', detail: { executed: 'no' } })
  })

  test('allows the reference run of the papers: O1.m; O1.m; [introduce 2]; O1.m; O2.p; [upgrade]; O1.m; O2.p; [retire 1]; O2.p; O2.p', async () => {
    // The second peer controls when version 1 is retired, because peers serve that version until both have upgraded (§14).
    const [peer, behind] = await startPeers(['calls', 'holds-version-1-back'])
    const { o, so } = await callersOf(peer!)

    await o.insert(1)
    await o.insert(2)

    await introduceVersion2([peer!, behind!])
    await o.insert(3)
    expect(await so.getColor(3)).toBe('blue')

    await upgrade(peer!)
    await o.insert(4)
    expect(await so.getColor(4)).toBe('blue')

    await upgrade(behind!)
    await peer!.until('has retired version 1', status => status.served?.[0] === 2)
    await expect(o.insert(5)).rejects.toMatchObject({
      code: 'Retired',
      detail: { executed: 'no', served: [2, 2], newest: 2 }
    })
    await so.insertColor(6, 'red')
    expect(await Promise.all([1, 2, 3, 4, 5, 6].map(x => so.contains(x)))).toEqual([
      true,
      true,
      true,
      true,
      false,
      true
    ])
    expect(await Promise.all([1, 2, 3, 4, 6].map(x => so.getColor(x)))).toEqual(['blue', 'blue', 'blue', 'blue', 'red'])
  })
})
