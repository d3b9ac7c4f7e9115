// The authors have created a fork by signing two descriptors for version 2 (R20, §6). By the time the peers detect the fork, each variant
// is already running on a peer.

import { readdir } from 'node:fs/promises'
import { colorSet, intSet } from '@instar/examples'
import type { LocalPeer } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import { afterEach, describe, expect, test } from 'vitest'
import { branch } from '../fixtures/branch.js'
import { fixtureModule } from '../fixtures/modules.js'
import {
  createForkedNetwork,
  type ForkedNetwork,
  resolveFork,
  runInstarOrThrow,
  startTogether
} from '../fixtures/two-futures.js'

let futures: ForkedNetwork | undefined
afterEach(async () => {
  await futures?.network.stop()
  futures = undefined
})

const isForked = ({ trust }: PeerStatus): boolean => trust.forks.includes(2)
const phaseAt = (version: number, phase: string) => (status: PeerStatus) =>
  status.versions.some(each => each.version === version && each.phase === phase)

// Each test starts about twenty processes, so only `.ci/long` runs them. Faster tests in packages/core cover each phase.
describe('two conflicting descriptors for version 2', () => {
  test('stop every peer that sees both; after the root role decides, a peer that committed the rejected one is diverged until it is reset', async () => {
    futures = await createForkedNetwork({ first: '0s', second: '0s' })
    const { network, first, second, third, descriptors } = futures
    // The third peer starts last. If it heard of only one descriptor for some seconds, it would upgrade.
    await startTogether([second, first, third])

    for (const peer of [first, second, third]) await peer.until('sees both', isForked)
    const { trust, problems } = await third.status()
    expect(trust.forkSides.map(each => each.descriptor).sort()).toEqual(Object.values(descriptors).sort())
    const problem = problems.find(each => each.includes('is forked'))
    for (const { descriptor, signedBy } of trust.forkSides) {
      expect(problem).toContain(descriptor.slice(0, 8))
      expect(problem).toContain(signedBy[0]!.slice(0, 8))
    }
    // From now on, no peer upgrades to version 2. Peers that already run it continue.
    await third.until('stops version 2 before it begins', phaseAt(2, 'forked'))
    for (const [peer, runs] of [
      [first, 2],
      [second, 2],
      [third, 1]
    ] as const)
      await peer.until(
        `serves up to version ${runs}`,
        status => status.served?.[1] === runs && status.running.version === runs
      )
    const client = await network.client()
    const at1 = (peer: LocalPeer) => client.object(intSet, peer.id, { version: 1, deadlineMs: 30_000 })
    const at2 = (peer: LocalPeer) => client.object(colorSet, peer.id, { version: 2, deadlineMs: 30_000 })
    await at2(first).insertColor(1, 'red')
    await at2(second).insertColor(2, 'red')

    await resolveFork(futures, second, descriptors.second)
    await second.until('is not forked any more', status => !isForked(status))
    await third.until('takes the version that was kept', phaseAt(2, 'committed'))
    expect((await third.status()).running).toEqual((await second.status()).running)

    const diverged = await first.until('is diverged', status => status.diverged === 2)
    expect(diverged.served).toEqual([1, 1])
    expect(diverged.problems.join()).toContain('instar peer reset')
    expect((await first.control.why()).summary).toContain('diverged')
    expect(await at1(first).contains(1)).toBe(true)
    await expect(at2(first).getColor(1)).rejects.toMatchObject({
      code: 'Diverged',
      detail: { executed: 'no', served: [1, 1] }
    })
    await second.until('hears of it', ({ peers }) =>
      peers.some(each => each.peer === first.id && each.versions.some(({ phase }) => phase === 'diverged'))
    )

    // After a restart, the peer still reports `diverged`, because it runs the rejected variant. Only a reset by its operator clears this.
    await first.kill()
    await first.start({ words: ['--set', `bootstrap=${second.addresses[0]!}`] })
    await first.until('is diverged still', status => status.diverged === 2)
    await first.stop()
    const reset = JSON.parse(
      await runInstarOrThrow(['peer', 'reset', '--yes', '--json', '--data', first.dataDirectory])
    ) as {
      aside: string
      joinsAsNewcomer: boolean
    }
    expect(reset.joinsAsNewcomer).toBe(true)
    expect(await readdir(reset.aside)).toEqual(['journal', 'state'])
    const { id } = first
    await first.start({ words: ['--set', `bootstrap=${second.addresses[0]!}`] })
    const joined = await first.until('has joined again', status => status.served?.[1] === 2)
    expect(joined).toMatchObject({ peer: id, running: (await second.status()).running })
    // The existing client refuses the peer, because it remembers that the peer used to run a different variant of version 2.
    await expect(at2(first).contains(1)).rejects.toMatchObject({ code: 'Diverged' })
    const anew = await network.client()
    expect(await anew.object(colorSet, first.id, { version: 2, deadlineMs: 30_000 }).contains(1)).toBe(false)
  })

  test('make a peer roll back if it has the rejected one on trial, and then upgrade to the chosen one', async () => {
    futures = await createForkedNetwork({ first: '0s', second: '1h' })
    const { network, first, second, third, descriptors } = futures
    await startTogether([second, third, first])
    for (const peer of [first, second, third]) await peer.until('sees both', isForked)
    const client = await network.client()
    const old = client.object(intSet, second.id, { version: 1, deadlineMs: 30_000 })
    await old.insert(7)

    // The two peers run different variants of version 2, so they can call each other only at version 1.
    const call = (from: LocalPeer, to: LocalPeer, version: number) =>
      from.control.call({
        peer: to.id,
        class: version === 1 ? 'IntSet' : 'ColorSet',
        version,
        method: 'contains',
        args: [7],
        timeoutMs: 20_000
      })
    expect((await call(first, second, 1)).result).toBe(true)
    await expect(call(first, second, 2)).rejects.toMatchObject({ code: 'Diverged' })
    await expect(call(second, first, 2)).rejects.toMatchObject({ code: 'Diverged' })

    await resolveFork(futures, third, descriptors.first)
    for (const peer of [second, third]) await peer.until('takes the version that was kept', phaseAt(2, 'committed'))
    const { running } = await first.status()
    for (const peer of [second, third]) expect((await peer.status()).running).toEqual(running)
    // Data that was written at version 1 must still be there at version 2.
    const client2 = client.object(colorSet, second.id, { version: 2, deadlineMs: 30_000 })
    expect(await client2.contains(7)).toBe(true)
  })

  test('do not lose a queued call between the two sides, even if the root rejects the version that has queued it', async () => {
    const upgrade = { modules: [fixtureModule('branch-v2')] } as const
    futures = await createForkedNetwork({ first: '1h', second: '1h' }, { first: fixtureModule('branch'), upgrade })
    const { network, first, second, descriptors } = futures
    await startTogether([first, second])
    for (const peer of [first, second]) await peer.until('sees both', isForked)
    const client = await network.client()
    const at = (peer: LocalPeer) => client.object(branch, peer.id, { version: 1, deadlineMs: 30_000 })
    await at(first).pay(second.id, 5)
    await resolveFork(futures, second, descriptors.second)
    await first.until('has an empty outbox', ({ host }) => host.outbox?.waiting === 0)
    expect([await at(first).balance(), await at(second).balance()]).toEqual([-5, 5])
  })
})
