import { runInstar, type LocalPeer } from '@instar/cli/testing'
import { describe, expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import { pauseBetweenCalls } from '../fixtures/pace.js'
import { branchAt, connectClient, expectRunsOnce, startBranchPeer, untilDelivered, useBranches } from './payments.js'

useBranches()

describe('a call that a command sends after its commit', () => {
  test('runs once if the receiving host is killed between commit and answer', () =>
    expectRunsOnce(undefined, 'kill-host:after:command:1'))

  test('waits for a receiver that is down, even if its sender is killed', async () => {
    // Peers change their ports when they restart. This third peer stays up, so that the other two can find each other.
    await startBranchPeer('meeting-place')
    const sender = await startBranchPeer('sender')
    const receiver = await startBranchPeer('receiver')
    await connectClient()
    await receiver.kill()
    expect(await branchAt(sender).pay(receiver.id, 5)).toBe(-5)
    await sender.kill()
    await sender.start()
    await sender.until('has the call still', ({ host }) => host.outbox?.waiting === 1)
    await receiver.start()
    await untilDelivered(sender, 1)
    expect(await branchAt(receiver).balance()).toBe(5)
    expect(await branchAt(sender).balance()).toBe(-5)
  })

  test('is reported as a problem if it almost fills the outbox', async () => {
    const [sender, receiver] = (await network.startPeers(['sender', 'receiver'])) as [LocalPeer, LocalPeer]
    await connectClient()
    await receiver.kill()
    for (let i = 0; i < 900; i++) await branchAt(sender).pay(receiver.id, 1)
    const { problems } = await sender.until('warns', ({ problems }) => problems.some(each => each.includes('outbox')))
    expect(problems).toContainEqual(
      expect.stringContaining(`900 calls wait, and the longest queue is for peer ${receiver.id}`)
    )
  })

  test('runs at a receiver that has rolled back from the patch of its sender', async () => {
    const peers = await network.startPeers(['sender', 'receiver'])
    const [sender, receiver] = peers as [LocalPeer, LocalPeer]
    await connectClient()
    await network.upgrade(sender, {
      modules: [fixtureModule('branch-v2')],
      schedule: 'eager',
      stable: '1h'
    })
    for (const peer of peers) await peer.until('runs version 2', ({ running }) => running.version === 2)
    await runInstar(['halt', '--local', '2', '--yes', '--data', receiver.dataDirectory])
    await receiver.until('serves only version 1', ({ served }) => served?.[1] === 1)
    await branchAt(sender).pay(receiver.id, 5)
    await untilDelivered(sender, 1)
    expect(await branchAt(receiver).balance()).toBe(5)
  })
})

test('a flow whose host is killed after its end is answered once, and does not run again', async () => {
  const from = await startBranchPeer('from', 'kill-host:after:command:1')
  const to = await startBranchPeer('to')
  await connectClient()
  expect(await branchAt(from).transfer(to.id, 5)).toBe(5)
  expect((await from.status()).host.restarts).toBe(1)
  expect([await branchAt(from).balance(), await branchAt(to).balance()]).toEqual([-5, 5])
})

test('flows between two peers continue while both are upgraded in turn, without errors and without lost money', async () => {
  const peers = await network.startPeers(['one', 'two'])
  const [one, two] = peers as [LocalPeer, LocalPeer]
  await connectClient()
  let going = true
  let transfers = 0
  const errors: unknown[] = []
  const transferFrom = async (from: LocalPeer, to: LocalPeer): Promise<void> => {
    while (going) {
      await branchAt(from)
        .transfer(to.id, 1)
        .catch((error: unknown) => errors.push(error))
      transfers++
      await pauseBetweenCalls()
    }
  }
  const callers = [transferFrom(one, two), transferFrom(two, one), transferFrom(one, two)]
  await network.upgrade(one, {
    modules: [fixtureModule('branch-v2')],
    schedule: 'rolling:1',
    stable: '0s',
    retireAfter: '1h'
  })
  for (const peer of peers) await peer.until('runs version 2', status => status.running.version === 2)
  const atTheEnd = transfers
  await expect.poll(() => transfers, { timeout: 60_000 }).toBeGreaterThanOrEqual(atTheEnd + 10)
  going = false
  await Promise.all(callers)
  expect(errors).toEqual([])
  expect((await branchAt(one).balance()) + (await branchAt(two).balance())).toBe(0)
})
