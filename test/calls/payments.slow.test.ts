import type { LocalPeer } from '@instar/local-network'
import { describe, expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import { pauseBetweenCalls } from '../fixtures/pace.js'
import { at, connect, expectRunsOnce, useBranches } from './payments.js'

useBranches()

describe('a call that a command sends after its commit', () => {
  test('runs once if the sending host is killed between commit and answer', () =>
    expectRunsOnce('kill-host:after:command:1'))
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
