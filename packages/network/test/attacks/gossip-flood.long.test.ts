import { generateKeyPair } from '@libp2p/crypto/keys'
import { afterEach, expect, test } from 'vitest'
import { sealAnnouncement } from '../../src/overlay/announcement-envelope.js'
import { gossipLimits } from '../../src/overlay/limits.js'
import { announcementTopicName } from '../../src/overlay/topics.js'
import { follow, refusalsOf, startAttacker } from '../attackers.js'
import { makeNetwork } from '../authors.js'
import { contentAt, startPeer, stopPeers, until } from '../peers.js'

afterEach(stopPeers)

test('a neighbour cannot hide an announcement by sending it first, behind a flood', async () => {
  const { network, documents } = await makeNetwork()
  const victim = await startPeer({ network, documents })
  const topic = announcementTopicName(network)
  const relay = await startPeer({ network, documents, bootstrap: [victim.address] })
  await until(() => victim.announcements.followers().includes(relay.id), 'the honest neighbour subscribes')
  await victim.sync.stop()
  const [attacker, honest] = [await startAttacker(network, victim), await startAttacker(network, relay)]
  for (const node of [attacker, honest]) await follow(node, topic)
  const [own, member] = [await generateKeyPair('Ed25519'), await generateKeyPair('Ed25519')]
  const announce = (key: typeof own, seq: number, more = {}) =>
    sealAnnouncement({ ...contentAt(1, more), format: 1, network, peer: key.publicKey.toString(), epoch: 1, seq }, key)
  const count = gossipLimits.waitingPerPeerMax + 2 * gossipLimits.judgingPerPeerMax
  const flood = await Promise.all(Array.from({ length: count }, (_, i) => announce(own, count - i)))
  // The text makes this message as long as one with a certificate. By default, gossipsub asks its neighbours not to relay long duplicates.
  const versions = [{ version: 2, chainId: '0'.repeat(16), phase: 'failed', reason: 'x'.repeat(300) }]
  const failure = await announce(member, 1, { versions })
  const messages = [...flood, failure].map(data => ({ topic, data }))
  const raw = attacker.services.pubsub as unknown as { sendRpc(to: string, frame: object): void }
  raw.sendRpc(victim.id, { subscriptions: [], messages })
  await until(() => victim.statements.has(own.publicKey.toString()), 'the flood has arrived')
  expect(refusalsOf(victim, 'gossip')['Busy']).toBeGreaterThan(0)
  await new Promise(resolve => setTimeout(resolve, 500))
  await honest.services.pubsub.publish(topic, failure)
  await until(() => victim.statements.has(member.publicKey.toString()), 'the honest copy is accepted')
})

test('strangers that fill the mesh of a peer hide no message from a later neighbour', async () => {
  const { network, documents } = await makeNetwork()
  const hub = await startPeer({ network, documents })
  const topic = announcementTopicName(network)
  for (let i = 0; i < 40; i++) (await startAttacker(network, hub)).services.pubsub.subscribe(topic)
  await until(() => hub.announcements.followers().length === 40, 'the strangers follow')
  const late = await startAttacker(network, hub)
  let received = 0
  late.services.pubsub.addEventListener('message', () => received++)
  late.services.pubsub.subscribe(topic)
  await until(() => hub.announcements.followers().length === 41, 'the neighbour follows')
  // Each message is offered in three heartbeats, so wait for one message before the next is sent.
  for (let sent = 1; sent <= 10; sent++) {
    hub.announcements.announce(contentAt(sent))
    await until(() => received === sent, `message ${sent} arrives`)
  }
})
