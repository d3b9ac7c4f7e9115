import type { AnnouncementContent } from '@instar/formats'
import type { GossipFrame } from '@instar/rpc'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { lpStream } from '@libp2p/utils'
import { afterEach, expect, test } from 'vitest'
import { sealAnnouncement } from '../../src/overlay/announcement-envelope.js'
import { gossipLinkProtocol } from '../../src/overlay/gossip-link.js'
import { announcementTopicName } from '../../src/overlay/topics.js'
import { joinTopicMesh, startAttacker } from '../attackers.js'
import { createAnnouncementContent, startPeer, stopPeers, until } from '../peers.js'

afterEach(stopPeers)

const network = 'ab'.repeat(32)
const topic = announcementTopicName(network)

async function announceNewMember(content: AnnouncementContent) {
  const key = await generateKeyPair('Ed25519')
  const peer = key.publicKey.toString()
  return { peer, topic, data: await sealAnnouncement({ ...content, format: 1, network, peer, epoch: 1, seq: 1 }, key) }
}

test('a failure report at the end of a burst is handled first, and the whole burst reaches the next peer', async () => {
  const first = await startPeer({ network })
  const next = await startPeer({ network, bootstrap: [first.address] })
  await until(() => first.announcements.listSubscribers().includes(next.id), 'the next peer subscribes')
  await next.sync.stop()
  const sender = await startAttacker(network, first)
  await joinTopicMesh(sender, topic)
  const burst = await Promise.all(Array.from({ length: 1100 }, () => announceNewMember(createAnnouncementContent(1))))
  const versions = [{ version: 2, chainId: '0'.repeat(16), phase: 'rolledBack' as const }]
  const failure = await announceNewMember(createAnnouncementContent(1, { versions }))

  // A sync has overtaken one announcement.
  await first.announcements.receiveFromSync(next.id, burst[0]!.data, 0)
  const pubsub = sender.services.pubsub as unknown as { sendRpc(peer: string, frame: GossipFrame): void }
  pubsub.sendRpc(first.id, { subscriptions: [], messages: [...burst, failure] })

  await until(() => next.statements.size > burst.length, 'the next peer has all announcements')
  expect([...first.statements.keys()].indexOf(failure.peer)).toBeLessThan(25)
})

test('a damaged frame ends only its stream', async () => {
  const peer = await startPeer({ network })
  const [connection] = (await startAttacker(network, peer)).getConnections()
  const stream = await connection!.newStream(gossipLinkProtocol)
  await lpStream(stream).write(Buffer.alloc(100, 0xff))
  await until(() => stream.status === 'reset', 'the peer resets the stream')
  expect(connection!.status).toBe('open')
})
