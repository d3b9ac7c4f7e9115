// A peer that reaches no other peer reports that problem. test/storm/absences.slow.test.ts has the stories of single silent peers.
import { intSet } from '@instar/examples'
import { createLocalNetwork, LocalPeer, type LocalNetwork } from '@instar/cli/testing'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { intSetModule } from '../fixtures/modules.js'

const timing = { lostAfterMs: 1000, lookEveryMs: 500 }

let network: LocalNetwork
let first: LocalPeer
let second: LocalPeer

beforeAll(async () => {
  network = await createLocalNetwork({ classes: [intSetModule(1)] })
  ;[first, second] = (await network.startPeers(['first', 'second'], { timing })) as [LocalPeer, LocalPeer]
})
afterAll(async () => {
  await second.stop()
  await network.stop()
})

const untilProblem = (peer: LocalPeer, pattern: RegExp) =>
  peer.until(`says ${pattern}`, ({ problems }) => problems.some(each => pattern.test(each)))
const untilWell = (peer: LocalPeer) => peer.until('has no problem', ({ problems }) => problems.length === 0)

test('peers whose addresses have all changed report that they are alone, and a ticket connects them again', async () => {
  const client = await network.client()
  await client.object(intSet, second.id, { version: 1, deadlineMs: 30_000 }).insert(7)
  await Promise.all([first.stop(), second.stop()])
  // Each restart picks a new port, so the peers cannot find each other.
  await Promise.all([first.start(), second.start()])
  await Promise.all([first, second].map(peer => untilProblem(peer, /reaches no other peer since .*refused/)))

  const { id, dataDirectory } = second
  await second.stop()
  second = new LocalPeer('second', dataDirectory, () => first.control.ticket())
  await second.start()
  await Promise.all([first, second].map(untilWell))
  expect(second.id).toBe(id)
  const again = await network.client()
  expect(await again.object(intSet, id, { version: 1, deadlineMs: 30_000 }).contains(7)).toBe(true)
})
