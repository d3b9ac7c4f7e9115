import { cp } from 'node:fs/promises'
import { join } from 'node:path'
import { createLocalNetwork, LocalPeer, runInstar, type LocalNetwork } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import { afterEach, expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'

let network: LocalNetwork
let copy: LocalPeer | undefined
afterEach(async () => {
  await copy?.stop()
  await network.stop()
})

const call = async (peer: LocalPeer, method: 'increment' | 'value', timeoutMs = 30_000): Promise<unknown> =>
  (await peer.control.call({ method, args: [], version: 1, timeoutMs })).result
/** Asserts that the peer refuses a command, and that the command has not run. */
const refused = async (peer: LocalPeer): Promise<void> =>
  expect(call(peer, 'increment', 500)).rejects.toMatchObject({ code: 'Copied', detail: { executed: 'no' } })
const says = (words: string) => (status: PeerStatus) => status.problems.some(each => each.includes(words))
const check = async (peer: LocalPeer) => (await runInstar(['status', '--check', '--data', peer.dataDirectory])).code
const choose = async (peer: LocalPeer) => runInstar(['resume', '--local', '--data', peer.dataDirectory])

/** Restarts a peer and waits until its neighbour sees the restart. By then, the peer has detected any running copy of itself. */
async function restart(peer: LocalPeer, neighbour: LocalPeer): Promise<void> {
  const epochHeard = (status: PeerStatus) => status.peers.find(each => each.peer === peer.id)?.epoch ?? 0
  const before = epochHeard(await neighbour.status())
  await peer.stop()
  await peer.start()
  await neighbour.until('hears of the restart', status => epochHeard(status) > before)
}

test('two copies of a peer report each other, and only the first accepts commands, until the operator chooses one', async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('counter')] })
  const [one, , three] = (await network.startPeers(['one', 'two', 'three'])) as [LocalPeer, LocalPeer, LocalPeer]
  await three.until('serves', ({ served }) => served !== undefined)
  await call(three, 'increment')
  await three.stop()
  await cp(three.dataDirectory, join(network.directory, 'copy'), { recursive: true })
  copy = new LocalPeer('copy', join(network.directory, 'copy'))
  await three.start()
  await copy.start()
  await three.until('says that a copy runs', says('A copy of this peer runs'))
  await copy.until('says that it is the copy', says('This peer is a copy of another running peer'))
  expect([await check(three), await check(copy)]).toEqual([1, 1])

  const value = await call(copy, 'value')
  await refused(copy)
  expect(await call(copy, 'value')).toBe(value)
  await call(three, 'increment')

  expect(await choose(three)).toMatchObject({ code: 0 })
  await copy.until('says that the other one was chosen', says('The operator has chosen another copy'))
  await restart(three, one)
  expect((await three.status()).problems).toEqual([])
  await call(three, 'increment')
  await refused(copy)

  await three.stop()
  expect(await choose(copy)).toMatchObject({ code: 0 })
  await call(copy, 'increment')
  await restart(copy, one)
  expect((await copy.status()).problems).toEqual([])
})
