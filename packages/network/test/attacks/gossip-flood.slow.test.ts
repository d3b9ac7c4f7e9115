import { generateKeyPair } from '@libp2p/crypto/keys'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { multiaddr } from '@multiformats/multiaddr'
import { afterEach, expect, test } from 'vitest'
import { encodeMessageContainer } from '../../src/overlay/container.js'
import { sealAnnouncement } from '../../src/overlay/announcement-envelope.js'
import { gossipLimits } from '../../src/overlay/limits.js'
import { announcementTopicName, trustHeadsTopicName } from '../../src/overlay/topics.js'
import { syncProtocol } from '../../src/sync/messages.js'
import { countRejectionsByReason, gossipScoreOf, joinTopicMesh, startAttacker, toPlainJson } from '../attackers.js'
import { makeNetwork } from '../authors.js'
import { createAnnouncementContent, startPeer, stopPeers, until } from '../peers.js'

afterEach(stopPeers)

/** Invalid messages that peers refuse before they parse them. */
const monsters: readonly [string, Uint8Array][] = [
  ['oversized', Buffer.alloc(gossipLimits.rpcBytesMax / 2)],
  ['deeply nested', headed(`{"format":1,"heads":${'['.repeat(6000)}${']'.repeat(6000)},"parts":[]}`)],
  ['many-keyed', headed(`{${Array.from({ length: 1500 }, (_, i) => `"k${i}":1`).join()},"parts":[]}`)],
  ['many parts', headed(`{"format":1,"heads":{},"parts":[${'0,'.repeat(5000)}0]}`)],
  ['garbage', Buffer.from('garbage')],
  ['a header longer than itself', Buffer.from([255, 255, 255, 255, 1])]
]

function headed(json: string): Uint8Array {
  const length = Buffer.alloc(4)
  length.writeUInt32BE(json.length)
  return Buffer.concat([length, Buffer.from(json)])
}

test('a peer that floods others with invalid gossip gets a low score and a ban, and honest gossip continues', async () => {
  const { network, documents, next } = await makeNetwork()
  const victim = await startPeer({ network, documents })
  const friend = await startPeer({ network, bootstrap: [victim.address] })
  await until(() => friend.versions().length === 1, 'the friend knows version 1')
  await until(() => friend.heads.listSubscribers().length === 1, 'the friend follows')
  const attacker = await startAttacker(network, victim)
  const topic = trustHeadsTopicName(network)
  await joinTopicMesh(attacker, topic)
  const id = attacker.peerId.toString()
  const scores: number[] = []
  const flood = async () => {
    for (const [, bytes] of monsters) await attacker.services.pubsub.publish(topic, bytes)
    for (let i = 0; i < gossipLimits.rejectsMax; i++)
      await attacker.services.pubsub.publish(topic, encodeMessageContainer({ format: 1, heads: i }, []))
  }
  await flood()
  await until(() => {
    scores.push(gossipScoreOf(victim, id))
    return victim.overlay.banned().some(({ peer }) => peer === id)
  }, 'the flooder is banned')
  expect(victim.overlay.banned()[0]?.reason).toMatch(/^it sent invalid gossip repeatedly, last: /)
  await until(() => !victim.overlay.connected().has(id), 'it is disconnected')
  // gossipsub soon forgets bad scores. Without the ban, it would accept the attacker again.
  await until(() => attacker.getConnections().length === 0, 'and sees that it is')
  await attacker.dial(multiaddr(victim.address)).catch(() => undefined)
  await until(() => countRejectionsByReason(victim, 'connection')['Banned'] === 1, 'its new connection is refused')
  const rejected = Object.values(countRejectionsByReason(victim, 'gossip')).reduce((sum, count) => sum + count, 0)
  expect(rejected).toBeGreaterThan(gossipLimits.rejectsMax)
  expect(victim.facts.filter(fact => fact.fact === 'versionTrusted')).toHaveLength(1)

  victim.announcements.announce(createAnnouncementContent(1, { groups: ['unharmed'] }))
  for (const document of await next()) await victim.trust.submit(document, 'the operator')
  await until(() => friend.versions().length === 2, 'the friend learns version 2')
  await until(() => friend.statements.get(victim.id)?.groups[0] === 'unharmed', 'the friend hears a statement')
  expect(gossipScoreOf(friend, victim.id)).toBeGreaterThanOrEqual(0)
})

test('oversized, deeply nested and many-keyed messages are refused without parsing, and each lowers the score of its sender', async () => {
  const { network, documents } = await makeNetwork()
  const victim = await startPeer({ network, documents })
  const attacker = await startAttacker(network, victim)
  const topic = trustHeadsTopicName(network)
  await joinTopicMesh(attacker, topic)
  const refused = () => Object.values(countRejectionsByReason(victim, 'gossip')).reduce((sum, count) => sum + count, 0)
  for (const [i, [what, bytes]] of monsters.entries()) {
    await attacker.services.pubsub.publish(topic, bytes)
    await until(() => refused() === i + 1, `${what} is refused`)
  }
  await until(() => gossipScoreOf(victim, attacker.peerId.toString()) < 0, 'it costs score')
})

test("a head message that depends on newer trust documents makes a peer fetch them, and does not lower the sender's score", async () => {
  const { network, documents, next, refresh } = await makeNetwork()
  const old = await startPeer({ network, documents })
  const ahead = await startPeer({ network, bootstrap: [old.address] })
  await until(
    () => ahead.heads.listSubscribers().length === 1 && ahead.versions().length === 1,
    'they follow each other'
  )
  // The outdated peer cannot verify this message yet. It must ignore the message and fetch the missing documents.
  for (let i = 0; i < 3; i++) {
    for (const document of await next()) await ahead.trust.submit(document, 'the operator')
    for (const document of await refresh()) await ahead.trust.submit(document, 'the operator')
  }
  await until(() => old.versions().length === 4, 'the older one has everything')
  expect(gossipScoreOf(old, ahead.id)).toBeGreaterThanOrEqual(0)
  expect(gossipScoreOf(ahead, old.id)).toBeGreaterThanOrEqual(0)
  expect(old.overlay.banned()).toEqual([])
  expect(countRejectionsByReason(old, 'gossip')).toEqual({})
})

test('a head message that depends on documents that its sender cannot provide is ignored each time, and does not lower the score', async () => {
  const { network, documents, next } = await makeNetwork()
  const old = await startPeer({ network, documents: documents.slice(0, 1) })
  const attacker = await startAttacker(network, old)
  const topic = trustHeadsTopicName(network)
  await joinTopicMesh(attacker, topic)
  const later = await next()
  // The older peer cannot verify this document without newer trust documents.
  const heads = toPlainJson(old.trust.heads())
  for (let i = 0; i < 2 * gossipLimits.rejectsMax; i++)
    await attacker.services.pubsub.publish(topic, encodeMessageContainer({ format: 1, heads, i }, [later.at(-1)!]))
  const friend = await startPeer({ network, documents, bootstrap: [old.address] })
  await until(() => old.versions().length === 1, 'an honest peer brings the rest')
  expect(gossipScoreOf(old, attacker.peerId.toString())).toBeGreaterThanOrEqual(0)
  expect(old.overlay.banned()).toEqual([])
  await friend.stop()
})

test('only a few head messages may wait for a peer that never answers, and they do not delay those of other peers', async () => {
  const { network, documents, next } = await makeNetwork()
  const victim = await startPeer({ network, documents })
  const friend = await startPeer({ network, documents, bootstrap: [victim.address] })
  await until(() => friend.heads.listSubscribers().length === 1, 'the friend follows')
  const attacker = await startAttacker(network, victim)
  await attacker.handle(syncProtocol, () => new Promise(() => undefined))
  const topic = trustHeadsTopicName(network)
  await joinTopicMesh(attacker, topic)
  const second = await next()
  const unnamed = (await next()).at(-1)!
  const heads = toPlainJson(victim.trust.heads())
  const flood = 3 * gossipLimits.heldPerPeerMax
  for (let i = 0; i < flood; i++)
    await attacker.services.pubsub.publish(topic, encodeMessageContainer({ format: 1, heads, i }, [unnamed]))
  await until(
    () => countRejectionsByReason(victim, 'gossip')['TooManyHeld'] === flood - gossipLimits.heldPerPeerMax,
    'few wait'
  )
  for (const document of second) await friend.trust.submit(document, 'the operator')
  await until(() => victim.versions().length === 2, 'an honest head is taken meanwhile')
  expect(victim.overlay.banned()).toEqual([])
})

test('a flood of announcements leaves room for an honest one', async () => {
  const { network, documents } = await makeNetwork()
  const victim = await startPeer({ network, documents })
  const friend = await startPeer({ network, bootstrap: [victim.address] })
  await until(() => victim.heads.listSubscribers().length === 1, 'the friend follows')
  const attacker = await startAttacker(network, victim)
  const topic = announcementTopicName(network)
  await joinTopicMesh(attacker, topic)
  const key = await generateKeyPair('Ed25519')
  const peer = peerIdFromPrivateKey(key).toString()
  for (let seq = 1; seq <= 200; seq++) {
    const statement = { ...createAnnouncementContent(1), format: 1 as const, network, peer, epoch: 1, seq }
    await attacker.services.pubsub.publish(topic, await sealAnnouncement(statement, key))
  }
  friend.announcements.announce(createAnnouncementContent(1, { groups: ['honest'] }))
  await until(() => victim.statements.get(friend.id)?.groups[0] === 'honest', 'the honest statement is heard')
  // A peer accepts only a limited number of announcements per minute from each author, whichever neighbour relays them (§13).
  await until(() => (victim.statements.get(peer)?.seq ?? 0) > 0, 'some of the flood is heard, too')
  expect(victim.statements.get(peer)!.seq).toBeLessThanOrEqual(31)
})
