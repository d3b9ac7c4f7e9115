// Tests admission between real peers over TCP (R21). Announcements from revoked, expired, departed or unadmitted peers must have no effect.

import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { generateKeyPair, privateKeyToProtobuf } from '@libp2p/crypto/keys'
import type { PrivateKey } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import type { Announcement } from '@instar/formats'
import { parseCertificate } from '@instar/signer/internal'
import { afterEach, expect, test } from 'vitest'
import { sealAnnouncement } from '../../src/overlay/announcement-envelope.js'
import { announcementTopicName } from '../../src/overlay/topics.js'
import { joinTopicMesh, startAttacker } from '../attackers.js'
import { makeNetwork, type TestNetwork } from '../authors.js'
import { createAnnouncementContent, startPeer, stopPeers, temporaryDirectory, until, type TestPeer } from '../peers.js'

afterEach(stopPeers)

const day = 86_400_000

const judging = (network: TestNetwork, documents: readonly Uint8Array[], more = {}) =>
  startPeer({ network: network.network, documents, judges: true, ...more })

const groundOf = (peer: TestPeer, of: string): string | undefined => {
  const admission = peer.admissions.get(of)
  return admission?.by === 'nothing' ? admission.code : admission?.by
}

async function statementOf(
  network: string,
  key: PrivateKey,
  certificate?: Uint8Array,
  more: Partial<Announcement> = {}
): Promise<Uint8Array> {
  const peer = peerIdFromPrivateKey(key).toString()
  const shown = certificate === undefined ? {} : { certificate: Buffer.from(certificate).toString('base64') }
  return sealAnnouncement(
    { ...createAnnouncementContent(1), format: 1, network, peer, epoch: 1, seq: 1, ...shown, ...more },
    key
  )
}

const submit = async (peer: TestPeer, envelope: Uint8Array): Promise<string> => {
  const verdict = await peer.announcements.submit(envelope, 'a neighbour')
  return verdict.verdict === 'accept' ? 'accept' : `${verdict.verdict} ${verdict.code}`
}

test('a peer that is not admitted can connect and sync; its announcements are shown but not forwarded, and it is not banned', async () => {
  const network = await makeNetwork()
  const victim = await judging(network, network.documents)
  const stranger = await startPeer({ network: network.network, bootstrap: [victim.address] })
  stranger.announcements.announce(createAnnouncementContent(1))
  await until(() => stranger.versions().length === 1, 'the stranger learns the network')
  await until(() => groundOf(victim, stranger.id) === 'NotAdmitted', 'the victim hears it')
  expect(victim.announcements.passedOn()).toEqual([])
  expect(await victim.directory.store.readAnnouncements()).toEqual([])
  expect(victim.overlay.connected().has(stranger.id)).toBe(true)
  expect(victim.overlay.banned()).toEqual([])
})

test('a certificate that is submitted to any peer reaches its owner, which is then admitted, even after a restart', async () => {
  const network = await makeNetwork()
  const first = await judging(network, network.documents)
  const second = await judging(network, network.documents, { bootstrap: [first.address] })
  second.announcements.announce(createAnnouncementContent(1))
  await until(() => groundOf(first, second.id) === 'NotAdmitted', 'it does not count yet')
  const { outcome } = await first.admission.submitCertificate(await network.admit(second.id))
  expect(outcome).toBe('handedOver')
  await until(() => groundOf(first, second.id) === 'certificate', 'it counts')
  expect(first.admission.listCertificatesToSend(second.id)).toEqual([])
  const { root } = second.directory.paths
  await second.stop()
  const again = await judging(network, [], { root })
  expect(again.admission.ownCertificate()).toMatchObject({ counts: true, certificate: { peer: second.id } })
})

test('the verification of a certificate is stored, and does not pass to the next certificate of its peer', async () => {
  const network = await makeNetwork()
  const victim = await judging(network, network.documents)
  const key = await generateKeyPair('Ed25519')
  const peer = peerIdFromPrivateKey(key).toString()
  const submit = async (seq: number, text: string) => {
    const statement = {
      ...createAnnouncementContent(1),
      format: 1 as const,
      network: network.network,
      peer,
      epoch: 1,
      seq
    }
    return victim.announcements.submit(await sealAnnouncement({ ...statement, certificate: btoa(text) }, key), peer)
  }
  const valid = Buffer.from(await network.admit(peer)).toString()
  await submit(1, valid)
  expect((await victim.directory.store.readAnnouncements())[0]?.verifiedUnder).toBeDefined()
  expect(await submit(2, valid.replace('IntSet', 'Other'))).toMatchObject({ code: 'BadSignature' })
})

test('a certificate for a disconnected peer waits until that peer returns', async () => {
  const network = await makeNetwork()
  const first = await judging(network, network.documents)
  const away = await judging(network, network.documents)
  const { root } = away.directory.paths
  await away.stop()
  expect(await first.admission.submitCertificate(await network.admit(away.id))).toMatchObject({ outcome: 'waits' })
  const back = await judging(network, [], { root, bootstrap: [first.address] })
  back.announcements.announce(createAnnouncementContent(1))
  await until(() => groundOf(first, back.id) === 'certificate', 'it gets its certificate and counts')
})

test('a revoked peer is ignored by every peer that knows of the revocation', async () => {
  const network = await makeNetwork()
  const first = await judging(network, network.documents)
  const second = await judging(network, network.documents, { bootstrap: [first.address] })
  second.announcements.announce(createAnnouncementContent(1))
  const certificate = await network.admit(second.id)
  await second.admission.submitCertificate(certificate)
  await until(() => groundOf(first, second.id) === 'certificate', 'it counts')
  const { serial } = parseCertificate(certificate, network.network)
  const revocation = await network.admission({ revoke: [serial] })
  expect(await first.trust.submit(revocation, 'operator')).toMatchObject({ verdict: 'accept' })
  await until(() => groundOf(first, second.id) === 'CertificateRevoked', 'it does not')
  await until(() => second.admission.ownAdmission().by === 'nothing', 'and knows it')
  expect(first.announcements.passedOn()).toEqual([])
})

test('a revoked peer is ignored until the revocation is undone, and a peer that was declared gone is ignored until it restarts', async () => {
  const network = await makeNetwork()
  const first = await judging(network, network.documents)
  const second = await judging(network, network.documents, { bootstrap: [first.address] })
  const content = createAnnouncementContent(1)
  second.announcements.announce(content)
  await second.admission.submitCertificate(await network.admit(second.id))
  await until(() => groundOf(first, second.id) === 'certificate', 'it counts')

  await first.trust.submit(await network.admission({ exclude: [{ peer: second.id }] }), 'operator')
  await until(() => groundOf(first, second.id) === 'PeerRevoked', 'it counts no more')
  await until(() => second.admission.ownAdmission().by === 'nothing', 'and knows it')
  expect(first.announcements.passedOn()).toEqual([])

  const upToEpoch = second.directory.bootEpoch
  await first.trust.submit(await network.admission({ exclude: [{ peer: second.id, upToEpoch }] }), 'operator')
  await until(() => groundOf(first, second.id) === 'PeerGone', 'it is gone')
  const { root } = second.directory.paths
  await second.stop()
  const again = await judging(network, [], { root, bootstrap: [first.address] })
  again.announcements.announce(content)
  await until(() => groundOf(first, again.id) === 'certificate', 'it counts again')
  await until(() => again.admission.ownAdmission().by === 'certificate', 'and knows it')
})

test('a peer that was declared gone and restored from an old copy learns from others which epoch it must use', async () => {
  const network = await makeNetwork()
  const first = await judging(network, network.documents)
  const key = await generateKeyPair('Ed25519')
  const peer = peerIdFromPrivateKey(key).toString()
  await submit(first, await statementOf(network.network, key, await network.admit(peer), { epoch: 9 }))
  await first.trust.submit(await network.admission({ exclude: [{ peer, upToEpoch: 9 }] }), 'operator')
  await until(() => groundOf(first, peer) === 'PeerGone', 'it is gone')
  const root = await temporaryDirectory()
  await writeFile(join(root, 'identity.key'), privateKeyToProtobuf(key), { mode: 0o600 })
  const restored = await judging(network, network.documents, { root, bootstrap: [first.address] })
  restored.announcements.announce(createAnnouncementContent(1))
  await restored.admission.submitCertificate(await network.admit(peer))
  await until(() => groundOf(first, peer) === 'certificate', 'it counts again')
  expect(restored.announcements.ownEpoch()).toBe(10)
})

test('a certificate that depends on newer trust documents is ignored and checked again later, without a ban', async () => {
  const network = await makeNetwork()
  const knows = await judging(network, network.documents)
  await knows.admission.submitCertificate(await network.admit(knows.id))
  knows.announcements.announce(createAnnouncementContent(1))
  await until(() => knows.announcements.ownEnvelope() !== undefined, 'it has announced itself')
  // This peer knows only the id of the network. It learns the admission key after it has received the announcement.
  const behind = await judging(network, [])
  expect(await submit(behind, knows.announcements.ownEnvelope()!)).toBe('ignore NeedsNewerTrust')
  await behind.overlay.connect(knows.address)
  await until(() => groundOf(behind, knows.id) === 'certificate', 'it counts once trust has come')
  expect(behind.overlay.banned()).toEqual([])
  expect(behind.announcements.passedOn()).toHaveLength(1)
  // An announcement that arrived before the trust documents is still used after a restart.
  const { root } = behind.directory.paths
  await behind.stop()
  const again = await judging(network, [], { root })
  expect(groundOf(again, knows.id)).toBe('certificate')
})

test('an announcement with a foreign, forged, expired or not yet valid certificate does not admit its peer', async () => {
  const network = await makeNetwork()
  const victim = await judging(network, network.documents)
  const key = await generateKeyPair('Ed25519')
  const peer = peerIdFromPrivateKey(key).toString()
  const other = await network.admit(victim.id)
  const good = await network.admit(peer)
  const forged = Buffer.from(Buffer.from(good).toString().replace('IntSet', 'IntBag'))
  const past = await network.admit(peer, { nowMs: Date.now() - 40 * day })
  const future = await network.admit(peer, { nowMs: Date.now() + day })
  const verdicts: string[] = []
  for (const [i, shown] of [other, forged, Buffer.from('garbage'), past, future, good].entries())
    verdicts.push(await submit(victim, await statementOf(network.network, key, shown, { seq: i + 1 })))
  expect(verdicts).toEqual([
    'ignore NotAdmitted',
    'ignore BadSignature',
    'ignore NotJson',
    'ignore NotAdmitted',
    'ignore NotAdmitted',
    'accept'
  ])
})

test('a replayed announcement changes nothing, whichever peer forwards it and however old it is', async () => {
  const network = await makeNetwork()
  const victim = await judging(network, network.documents)
  const key = await generateKeyPair('Ed25519')
  const peer = peerIdFromPrivateKey(key).toString()
  const certificate = await network.admit(peer)
  const old = await statementOf(network.network, key, certificate, { seq: 1 })
  const recent = await statementOf(network.network, key, certificate, { seq: 2, floor: 2 })
  expect(await submit(victim, recent)).toBe('accept')
  const heardAtMs = victim.announcements.findAnnouncement(peer)?.receivedAtMs
  for (const replayed of [old, recent, old]) expect(await submit(victim, replayed)).toBe('ignore Known')
  expect(victim.announcements.findAnnouncement(peer)).toMatchObject({ receivedAtMs: heardAtMs, statement: { seq: 2 } })
})

test('a silent peer does not appear active because others forward its announcement', async () => {
  const network = await makeNetwork()
  const teller = await startPeer({ network: network.network })
  const key = await generateKeyPair('Ed25519')
  const peer = peerIdFromPrivateKey(key).toString()
  await teller.announcements.submit(await statementOf(network.network, key), 'x', 20 * day)
  const ticket = { bootstrap: [teller.address], namedPeers: new Set([teller.id]) }
  const hearer = await startPeer({ network: network.network, ...ticket })
  await until(() => hearer.statements.has(peer), 'it knows the silent peer')
  expect(hearer.announcements.findAnnouncement(peer)?.silentMs).toBeGreaterThan(19 * day)
})

test('a peer without a certificate can announce only itself, and an admitted peer can also relay announcements', async () => {
  const network = await makeNetwork()
  const victim = await judging(network, network.documents)
  const key = await generateKeyPair('Ed25519')
  const member = peerIdFromPrivateKey(key).toString()
  const statement = await statementOf(network.network, key, await network.admit(member))
  // This unadmitted peer claims that the member's announcement is a day old, so the member looks offline. The victim must ignore this.
  const teller = await startPeer({ network: network.network, documents: network.documents })
  teller.announcements.announce(createAnnouncementContent(1))
  await teller.announcements.submit(statement, 'x', day)
  await victim.overlay.connect(teller.address)
  await victim.sync.pullFrom(teller.id)
  expect([...victim.admissions.keys()]).toEqual([teller.id])
  const friend = await judging(network, network.documents)
  friend.announcements.announce(createAnnouncementContent(1))
  await friend.admission.submitCertificate(await network.admit(friend.id))
  await friend.announcements.submit(statement, 'x')
  await victim.overlay.connect(friend.address)
  await until(() => victim.admissions.has(member), 'it knows the admitted peer')
})

test("a stranger's gossip about other peers is ignored, but the same message counts once that neighbour is admitted", async () => {
  const network = await makeNetwork()
  const victim = await judging(network, network.documents)
  const key = await generateKeyPair('Ed25519')
  const neighbour = await startAttacker(network.network, victim, key)
  const topic = announcementTopicName(network.network)
  await joinTopicMesh(neighbour, topic)
  const raw = neighbour.services.pubsub as unknown as { sendRpc(to: string, frame: object): void }
  const gossip = (...all: Uint8Array[]) =>
    raw.sendRpc(victim.id, { subscriptions: [], messages: all.map(data => ({ topic, data })) })
  const memberKey = await generateKeyPair('Ed25519')
  const [id, member] = [neighbour.peerId.toString(), peerIdFromPrivateKey(memberKey).toString()]
  const hearsay = await statementOf(network.network, memberKey, await network.admit(member))
  gossip(hearsay, await statementOf(network.network, key))
  await until(() => victim.statements.has(id), 'the victim receives the later message')
  expect(victim.statements.has(member)).toBe(false)
  await submit(victim, await statementOf(network.network, key, await network.admit(id), { seq: 2 }))
  gossip(hearsay)
  await until(() => victim.statements.has(member), 'the victim accepts the copy')
})

test('a flood of peers that are not admitted displaces the oldest of them, and no admitted peer', async () => {
  const network = await makeNetwork()
  const victim = await judging(network, network.documents)
  const friend = await generateKeyPair('Ed25519')
  const id = peerIdFromPrivateKey(friend).toString()
  await submit(victim, await statementOf(network.network, friend, await network.admit(id)))
  const strangers: string[] = []
  for (let i = 0; i < 1010; i++) {
    const stranger = await generateKeyPair('Ed25519')
    strangers.push(peerIdFromPrivateKey(stranger).toString())
    await submit(victim, await statementOf(network.network, stranger))
  }
  expect(victim.announcements.listAll()).toHaveLength(1001)
  // Strangers of the same millisecond have the same age, so the displaced ten need not be exactly the first ten.
  expect(strangers.slice(0, 50).filter(each => victim.announcements.findAnnouncement(each) === undefined)).toHaveLength(
    10
  )
  expect(victim.announcements.findAnnouncement(id)).toBeDefined()
})

test('a peer uses the valid certificate that expires last, and never one that is not valid yet', async () => {
  const network = await makeNetwork()
  let nowMs = Date.now()
  const peer = await judging(network, network.documents, { now: () => nowMs })
  const [now, later] = [await network.admit(peer.id), await network.admit(peer.id, { nowMs: nowMs + day })]
  expect(await peer.admission.submitCertificate(later)).toMatchObject({ outcome: 'kept' })
  expect(peer.admission.ownCertificate()?.counts).toBe(false)
  await peer.admission.submitCertificate(now)
  expect(peer.admission.ownCertificate()?.bytes).toEqual(now)
  nowMs += 2 * day
  expect(peer.admission.ownCertificate()?.bytes).toEqual(later)
  nowMs += 40 * day
  expect(peer.admission.ownCertificate()).toMatchObject({ bytes: later, counts: false })
})

test('certificates that no peer would accept are refused when they are submitted', async () => {
  const network = await makeNetwork()
  const other = await makeNetwork()
  const peer = await judging(network, network.documents)
  const bad: [Uint8Array, string][] = [
    [Buffer.from('garbage'), 'BadInput'],
    [await other.admit(peer.id), 'WrongNetwork'],
    [await network.admit(peer.id, { nowMs: Date.now() - 40 * day }), 'BadInput'],
    [
      Buffer.from(
        Buffer.from(await network.admit(peer.id))
          .toString()
          .replace('IntSet', 'IntBag')
      ),
      'BadInput'
    ]
  ]
  for (const [bytes, code] of bad) await expect(peer.admission.submitCertificate(bytes)).rejects.toMatchObject({ code })
  expect(peer.admission.ownCertificate()).toBeUndefined()
})
