import { runInstar, type LocalPeer } from '@instar/local-network'
import { describe, expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import { pauseBetweenCalls } from '../fixtures/pace.js'
import { at, connect, delivered, expectRunsOnce, start, useBranches } from './payments.js'

useBranches()

describe('a call that a command sends after its commit', () => {
  test('runs once if the receiving host is killed between commit and answer', () =>
    expectRunsOnce(undefined, 'kill-host:after:command:1'))

  test('waits for a receiver that is down, even if its sender is killed', async () => {
    // Peers change their ports when they restart. This third peer stays up, so that the other two can find each other.
    await start('meeting-place')
    const sender = await start('sender')
    const receiver = await start('receiver')
    await connect()
    await receiver.kill()
    expect(await at(sender).pay(receiver.id, 5)).toBe(-5)
    await sender.kill()
    await sender.start()
    await sender.until('has the call still', ({ host }) => host.outbox?.waiting === 1)
    await receiver.start()
    await delivered(sender, 1)
    expect(await at(receiver).balance()).toBe(5)
    expect(await at(sender).balance()).toBe(-5)
  })

  test('is reported as a problem if it almost fills the outbox', async () => {
    const [sender, receiver] = (await network.startPeers(['sender', 'receiver'])) as [LocalPeer, LocalPeer]
    await connect()
    await receiver.kill()
    for (let i = 0; i < 900; i++) await at(sender).pay(receiver.id, 1)
    const { problems } = await sender.until('warns', ({ problems }) => problems.some(each => each.includes('outbox')))
    expect(problems).toContainEqual(
      expect.stringContaining(`900 calls wait, and the longest queue is for peer ${receiver.id}`)
    )
  })

  test('runs at a receiver that has rolled back from the patch of its sender', async () => {
    const peers = await network.startPeers(['sender', 'receiver'])
    const [sender, receiver] = peers as [LocalPeer, LocalPeer]
    await connect()
    await network.upgrade(sender, {
      modules: [fixtureModule('branch-v2')],
      schedule: 'eager',
      stable: '1h'
    })
    for (const peer of peers) await peer.until('runs version 2', ({ running }) => running.version === 2)
    await runInstar(['halt', '--local', '2', '--yes', '--data', receiver.dataDirectory])
    await receiver.until('serves only version 1', ({ served }) => served?.[1] === 1)
    await at(sender).pay(receiver.id, 5)
    await delivered(sender, 1)
    expect(await at(receiver).balance()).toBe(5)
  })
})

test('a flow whose host is killed after its end is answered once, and does not run again', async () => {
  const from = await start('from', 'kill-host:after:command:1')
  const to = await start('to')
  await connect()
  expect(await at(from).transfer(to.id, 5)).toBe(5)
  expect((await from.status()).host.restarts).toBe(1)
  expect([await at(from).balance(), await at(to).balance()]).toEqual([-5, 5])
})

test('flows between two peers continue while both are upgraded in turn, without errors and without lost money', async () => {
  const peers = await network.startPeers(['one', 'two'])
  const [one, two] = peers as [LocalPeer, LocalPeer]
  await connect()
  let going = true
  let transfers = 0
  const errors: unknown[] = []
  const transferFrom = async (from: LocalPeer, to: LocalPeer): Promise<void> => {
    while (going) {
      await at(from)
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
  expect((await at(one).balance()) + (await at(two).balance())).toBe(0)
})
