import { hash } from 'node:crypto'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { RecordEnvelope } from '@libp2p/peer-record'
import { afterEach, expect, test } from 'vitest'
import {
  completeEnvelope,
  openAnnouncement,
  readStoredAnnouncement,
  sealAnnouncement,
  shortenEnvelope
} from '../../src/overlay/announcement-envelope.js'
import { compress } from '../../src/overlay/compression.js'
import { encodeMessageContainer } from '../../src/overlay/container.js'
import { announcementTopicName } from '../../src/overlay/topics.js'
import { countRejectionsByReason, joinTopicMesh, startAttacker } from '../attackers.js'
import { makeNetwork } from '../authors.js'
import { createAnnouncementContent, startPeer, stopPeers, until, type TestPeer } from '../peers.js'

afterEach(stopPeers)

const { network, documents, admit } = await makeNetwork()
const topic = announcementTopicName(network)
const key = await generateKeyPair('Ed25519')
const member = key.publicKey.toString()
const seal = (seq: number, certificate: string) =>
  sealAnnouncement(
    { ...createAnnouncementContent(1), format: 1, network, peer: member, epoch: 1, seq, certificate },
    key
  )

/** Connects a node that never syncs. Returns its gossipsub, and the announcements that it receives. */
async function listenTo(peer: TestPeer) {
  const node = await startAttacker(network, peer)
  const { pubsub } = node.services
  const received: Uint8Array[] = []
  pubsub.addEventListener('message', ({ detail }) => received.push(detail.data))
  await joinTopicMesh(node, topic)
  await until(() => peer.announcements.listSubscribers().includes(node.peerId.toString()), 'the listener follows')
  return { pubsub, received }
}

test('a relaying peer can neither replace nor remove the certificate of an announcement', async () => {
  const [old, renewed, next] = [await seal(1, 'AAAA'), await seal(2, 'BBBB'), await seal(3, 'BBBB')]
  const short = shortenEnvelope(next, renewed)
  expect(shortenEnvelope(renewed, old)).toEqual(renewed)
  expect(completeEnvelope(short, () => renewed)).toEqual(next)
  expect(completeEnvelope(short, () => old)).toBeUndefined()
  for (const forged of [short, Buffer.concat([short, old.subarray(short.length)])])
    expect(openAnnouncement(forged, network)).toMatchObject({ verdict: 'reject', code: 'BadSignature' })
})

test('a change of any byte makes an envelope invalid, so that no announcement has two encodings', async () => {
  const envelope = await seal(1, 'AAAA')
  expect(openAnnouncement(envelope, network).verdict).toBe('accept')
  const verdicts = Array.from(envelope, (byte, i) => openAnnouncement(envelope.with(i, byte ^ 0x80), network).verdict)
  expect(new Set(verdicts)).toEqual(new Set(['reject']))
})

test('a certificate inside the record does not count, because a remembered verification covers only the credentials', async () => {
  const credentials = encodeMessageContainer({ network, peer: member }, [])
  const fields = JSON.stringify({ ...createAnnouncementContent(1), format: 1, epoch: 1, seq: 1, certificate: 'AAAA' })
  const payload = Buffer.concat([hash('sha256', credentials, 'buffer').subarray(0, 16), Buffer.from(fields)])
  const kind = { domain: 'instar-announcement', codec: Buffer.from('/instar/announcement'), equals: () => false }
  const record = (await RecordEnvelope.seal({ ...kind, marshal: () => payload }, key)).marshal()
  const envelope = Buffer.concat([Buffer.of(record.length >> 8, record.length & 0xff), record, credentials])
  expect(openAnnouncement(envelope, network)).toMatchObject({ verdict: 'ignore', code: 'NotAnAnnouncement' })
  expect(readStoredAnnouncement(envelope)).toBeUndefined()
})

test('a member gossips its certificate once, and a receiver keeps whole envelopes without a sync', async () => {
  const [sender, receiver] = [await startPeer({ network, documents }), await startPeer({ network, documents })]
  await sender.admission.submitCertificate(await admit(sender.id))
  const [{ received }, { pubsub }] = [await listenTo(sender), await listenTo(receiver)]
  for (const version of [1, 2]) {
    sender.announcements.announce(createAnnouncementContent(version))
    await until(() => received.length === version, 'the member announces')
    await pubsub.publish(topic, received.at(-1))
    await until(() => receiver.statements.get(sender.id)?.floor === version, 'the receiver accepts the announcement')
  }
  expect(compress(received[1]!, Infinity).length).toBeLessThan(260)
  expect(receiver.announcements.findAnnouncement(sender.id)?.envelope).toEqual(sender.announcements.ownEnvelope())
})

test('a peer that has missed a certificate asks each sender for it, blames none, and relays the whole announcement', async () => {
  const late = await startPeer({ network, documents, syncEveryMs: 3_600_000 })
  const informed = await startPeer({ network, documents, syncEveryMs: 3_600_000, bootstrap: [late.address] })
  await until(() => informed.announcements.listSubscribers().includes(late.id), 'the peers follow each other')
  const [withholder, source] = [await listenTo(late), await listenTo(informed)]
  const behind = await listenTo(late)
  await late.sync.pullFrom(informed.id)
  const [first, second] = [await seal(1, 'AAAA'), await seal(2, 'AAAA')]
  const short = shortenEnvelope(second, first)
  // After the failed sync with the withholder, the peer asks another neighbour, which knows nothing yet.
  const asked = new Promise(resolve => late.sync.onSynced(resolve))
  await withholder.pubsub.publish(topic, short)
  await asked
  await informed.announcements.submit(first, member)
  await source.pubsub.publish(topic, short)
  await until(() => late.statements.get(member)?.seq === 2, 'the peer has the announcement')
  await until(
    () => behind.received.some(each => readStoredAnnouncement(each)?.certificate === 'AAAA'),
    'the certificate is relayed'
  )
  expect(countRejectionsByReason(late, 'gossip')).toEqual({})
})
