import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { relay } from '../fixtures/relay.js'

let network: LocalNetwork
let peers: readonly LocalPeer[]
let objects: ReturnType<typeof objectOf>[]
let client: Awaited<ReturnType<LocalNetwork['client']>>

function objectOf(peer: LocalPeer) {
  return client.object(relay, peer.id, { version: 1, deadlineMs: 20_000 })
}

beforeAll(async () => {
  network = await createLocalNetwork({ classes: [fixtureModule('relay')] })
  peers = await network.startPeers(['one', 'two', 'three'])
  client = await network.client()
  objects = peers.map(objectOf)
  for (const [i, object] of objects.entries()) await object.remember(`I am ${i + 1}`)
})
afterAll(() => network.stop())

test('a query may call the object of another peer', async () => {
  expect(await objects[0]!.ask(peers[1]!.id)).toBe('I am 2')
})

test('a query may call a chain of peers that leads back to its own peer', async () => {
  const ids = [peers[1]!.id, peers[2]!.id, peers[0]!.id]
  expect(await objects[0]!.askAlong(ids)).toEqual(['I am 1', 'I am 2', 'I am 3', 'I am 1'])
})

test('an object may call itself by the id of its peer', async () => {
  expect(await objects[2]!.ask(peers[2]!.id)).toBe('I am 3')
})

test('a command that calls another peer is refused, and its earlier writes are undone (§9)', async () => {
  await expect(objects[0]!.askAndRemember(peers[1]!.id)).rejects.toMatchObject({
    name: 'CallError',
    code: 'OutgoingCallInCommand'
  })
  expect(await objects[0]!.recall()).toBe('I am 1')
})

test('a call to a peer that does not exist fails by its deadline, and the object stays usable', async () => {
  const nobody = '12D3KooWEyoppNCUx8Yx66oV9fJnriXwCcXwDDUA2kj6vnc6iDEp'
  const hurried = client.object(relay, peers[0]!.id, { version: 1, deadlineMs: 1_500 })
  await expect(hurried.ask(nobody)).rejects.toMatchObject({ name: 'CallError' })
  expect(await objects[0]!.recall()).toBe('I am 1')
})
