import { generateKeyPair } from '@libp2p/crypto/keys'
import { afterEach, expect, test } from 'vitest'
import { sealAnnouncement } from '../../src/overlay/announcement-envelope.js'
import { gossipLimits } from '../../src/overlay/limits.js'
import { announcementTopicName } from '../../src/overlay/topics.js'
import { countRejectionsByReason, joinTopicMesh, startAttacker } from '../attackers.js'
import { makeNetwork } from '../authors.js'
import { createAnnouncementContent, startPeer, stopPeers, until } from '../peers.js'

afterEach(stopPeers)

test('a neighbour cannot hide an announcement by sending it first, behind a flood', async () => {
  const { network, documents } = await makeNetwork()
  const victim = await startPeer({ network, documents })
  const topic = announcementTopicName(network)
  const relay = await startPeer({ network, documents, bootstrap: [victim.address] })
  await until(() => victim.announcements.listSubscribers().includes(relay.id), 'the honest neighbour subscribes')
  await victim.sync.stop()
  const [attacker, honest] = [await startAttacker(network, victim), await startAttacker(network, relay)]
  for (const node of [attacker, honest]) await joinTopicMesh(node, topic)
  const [own, member] = [await generateKeyPair('Ed25519'), await generateKeyPair('Ed25519')]
  // The announcement is long, because by default gossipsub asks its neighbours not to relay long duplicates.
  const versions = Array.from({ length: 16 }, () => ({
    version: 2,
    chainId: '0'.repeat(16),
    phase: 'known' as const,
    reason: 'x'.repeat(300)
  }))
  const content = { ...createAnnouncementContent(1, { versions }), format: 1 as const, network, epoch: 1 }
  const announce = (key: typeof own, seq: number) =>
    sealAnnouncement({ ...content, peer: key.publicKey.toString(), seq }, key)
  // The announcement has the priority of the flood, because a failure report would have its own queue.
  const hidden = await announce(member, 1000)
  // Only tiny messages can fill the queue with one frame.
  const count = gossipLimits.waitingPerPeerMax + 2 * gossipLimits.judgingPerPeerMax
  const flood = Array.from({ length: count }, (_, i) => Buffer.from(`flood ${i}`))
  const messages = [await announce(own, 1), ...flood, hidden].map(data => ({ topic, data }))
  const raw = attacker.services.pubsub as unknown as { sendRpc(to: string, frame: object): void }
  raw.sendRpc(victim.id, { subscriptions: [], messages })
  await until(() => victim.statements.has(own.publicKey.toString()), 'the flood has arrived')
  expect(countRejectionsByReason(victim, 'gossip')['Busy']).toBeGreaterThan(0)
  await new Promise(resolve => setTimeout(resolve, 500))
  expect(victim.statements.has(member.publicKey.toString())).toBe(false)
  await honest.services.pubsub.publish(topic, hidden)
  await until(() => victim.statements.has(member.publicKey.toString()), 'the honest copy is accepted')
})

test('strangers that fill the mesh of a peer hide no message from a later neighbour', async () => {
  const { network, documents } = await makeNetwork()
  const hub = await startPeer({ network, documents })
  const topic = announcementTopicName(network)
  for (let i = 0; i < 40; i++) (await startAttacker(network, hub)).services.pubsub.subscribe(topic)
  await until(() => hub.announcements.listSubscribers().length === 40, 'the strangers follow')
  const late = await startAttacker(network, hub)
  let received = 0
  late.services.pubsub.addEventListener('message', () => received++)
  late.services.pubsub.subscribe(topic)
  await until(() => hub.announcements.listSubscribers().length === 41, 'the neighbour follows')
  // Each message is offered in three heartbeats, so wait for one message before the next is sent.
  for (let sent = 1; sent <= 10; sent++) {
    hub.announcements.announce(createAnnouncementContent(sent))
    await until(() => received === sent, `message ${sent} arrives`)
  }
})
