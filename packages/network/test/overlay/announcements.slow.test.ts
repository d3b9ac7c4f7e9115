import { versionPhases, type Announcement, type Phase } from '@instar/formats'
import { generateKeyPair } from '@libp2p/crypto/keys'
import type { PrivateKey } from '@libp2p/interface'
import { peerIdFromPrivateKey } from '@libp2p/peer-id'
import { afterEach, expect, test } from 'vitest'
import { pino } from 'pino'
import { defaultRates } from '../../src/overlay/announcement-pace.js'
import { AnnouncementPublisher } from '../../src/overlay/announcement-publisher.js'
import type { DuplicatePeerGuard } from '../../src/overlay/duplicate-peer-guard.js'
import { createAnnouncementContent, startPeer, stopPeers, until } from '../peers.js'
import { envelopeBytesMax, readStoredAnnouncement, sealAnnouncement } from '../../src/overlay/announcement-envelope.js'
import { certifiedAdmission } from '../../../core/test/claims.js'

const network = 'ab'.repeat(32)
afterEach(stopPeers)

function statementOf(key: PrivateKey, more: Partial<Announcement> = {}): Announcement {
  const peer = peerIdFromPrivateKey(key).toString()
  return { ...createAnnouncementContent(1), format: 1, network, peer, epoch: 1, seq: 1, ...more }
}

test('a new neighbour receives the announcements of all known peers at once', async () => {
  const first = await startPeer({ network })
  const second = await startPeer({ network, bootstrap: [first.address] })
  first.announcements.announce(createAnnouncementContent(1))
  second.announcements.announce(createAnnouncementContent(1))
  await until(() => first.statements.has(second.id) && second.statements.has(first.id), 'two hear each other')
  const late = await startPeer({ network, bootstrap: [first.address] })
  const synced = new Promise(resolve => late.sync.onSynced(resolve))
  await synced
  expect([...late.statements.keys()].sort()).toEqual([first.id, second.id].sort())
})

test("a peer gossips a neighbour's own announcement and a new failure that arrived by sync", async () => {
  const first = await startPeer({ network })
  const second = await startPeer({ network, bootstrap: [first.address] })
  await until(() => first.announcements.listSubscribers().includes(second.id), 'the second peer subscribes')
  await second.sync.stop()
  const key = await generateKeyPair('Ed25519')
  const { peer } = statementOf(key)
  await first.announcements.receiveFromSync(peer, await sealAnnouncement(statementOf(key), key), 0)
  await until(() => second.statements.has(peer), 'the second peer receives the announcement without a sync')
  const versions = [{ version: 2, chainId: '0'.repeat(16), phase: 'failed' } as const]
  await first.announcements.receiveFromSync(
    'other',
    await sealAnnouncement(statementOf(key, { seq: 2, versions }), key),
    0
  )
  await until(() => second.statements.get(peer)?.seq === 2, 'the second peer receives the failure')
})

test('among many live peers, a new reason for a wait is not worth an announcement', async () => {
  const { announcements, roster } = await startPeer({ network, rates: { coalesceMs: 0 } })
  const statement = statementOf(await generateKeyPair('Ed25519'))
  for (let i = 0; i < 3000; i++) {
    const announcement = { ...statement, peer: `peer ${i}` }
    roster.storeAnnouncement({ announcement, heardMonoMs: 0, admission: certifiedAdmission }, false, 0)
  }
  const waiting = (reason: string) =>
    createAnnouncementContent(1, { versions: [{ version: 2, chainId: '0'.repeat(16), phase: 'waiting', reason }] })
  announcements.announce(waiting('first'))
  await until(() => announcements.ownEnvelope() !== undefined, 'the peer announces itself')
  for (const reason of ['second', 'third']) announcements.announce(waiting(reason))
  announcements.announce(createAnnouncementContent(2))
  await until(() => readStoredAnnouncement(announcements.ownEnvelope()!)?.floor === 2, 'the peer announces its upgrade')
  expect(readStoredAnnouncement(announcements.ownEnvelope()!)?.seq).toBe(2)
})

test('among forty peers, an upgrade takes three announcements, and a phase or a slow download that lasts is announced later', async () => {
  let nowMs = Date.now()
  const identity = await generateKeyPair('Ed25519')
  const sent: unknown[] = []
  const publisher = new AnnouncementPublisher({
    network,
    identity,
    peer: statementOf(identity).peer,
    bootEpoch: 1,
    rates: defaultRates,
    log: pino({ level: 'silent' }),
    now: () => nowMs,
    livePeers: () => 39,
    keepEpoch: () => Promise.resolve(),
    place: () => 0,
    run: { describe: () => undefined } as unknown as DuplicatePeerGuard,
    publish: envelope => Promise.resolve(sent.push(readStoredAnnouncement(envelope)?.versions[0]?.phase))
  })
  const enter = (version: number, phase: Phase, marks: { isBlocked?: true } = {}) =>
    publisher.announce(
      createAnnouncementContent(version - 1, { versions: [{ version, chainId: '0'.repeat(16), phase, ...marks }] })
    )
  publisher.start()
  publisher.announce(createAnnouncementContent(1))
  for (const phase of versionPhases.slice(0, versionPhases.indexOf('committed'))) enter(2, phase)
  publisher.announce(createAnnouncementContent(2))
  enter(3, 'known')
  enter(3, 'fetching', { isBlocked: true })
  nowMs += 60_000
  enter(3, 'fetching')
  await publisher.stop()
  expect(sent).toEqual([undefined, 'introduced', 'preparing', undefined, 'fetching'])
})

test('an announcement with a new field counts, and one with a new phase is ignored without blame', async () => {
  const { announcements, unreadable } = await startPeer({ network, isStranger: peer => peer === 'stranger' })
  const key = await generateKeyPair('Ed25519')
  const submit = async (from: string, fields: object) =>
    (await announcements.submit(await sealAnnouncement(statementOf(key, { instar: '99.0.0', ...fields }), key), from))
      .verdict
  expect(await submit('member', { novelty: true })).toBe('accept')
  const versions = [{ version: 2, chainId: '0'.repeat(16), phase: 'novel' }]
  expect(await submit('stranger', { seq: 2, versions })).toBe('ignore')
  expect(unreadable).toEqual([])
  expect(await submit('member', { seq: 2, versions })).toBe('ignore')
  expect(unreadable).toHaveLength(1)
})

test('a peer announces a failed trial at once, although the phase stays the same', async () => {
  const { announcements } = await startPeer({ network, rates: { coalesceMs: 3_600_000 } })
  const trial = { version: 2, chainId: '0'.repeat(16), phase: 'trial' } as const
  announcements.announce(createAnnouncementContent(2, { versions: [trial] }))
  await until(() => announcements.ownEnvelope() !== undefined, 'the peer announces its trial')
  announcements.announce(createAnnouncementContent(2, { versions: [{ ...trial, hasFailed: true }] }))
  const announced = () => readStoredAnnouncement(announcements.ownEnvelope()!)?.versions[0]
  await until(() => announced()?.hasFailed === true, 'the peer announces the failure')
  expect(announced()?.phase).toBe('trial')
})

test('accepts only newer announcements, and keeps them across a restart', async () => {
  const peer = await startPeer({ network })
  const key = await generateKeyPair('Ed25519')
  const submit = async (epoch: number, seq: number) =>
    (await peer.announcements.submit(await sealAnnouncement(statementOf(key, { epoch, seq }), key), 'x')).verdict
  expect(await submit(1, 5)).toBe('accept')
  expect(await submit(1, 5)).toBe('ignore')
  expect(await submit(1, 4)).toBe('ignore')
  expect(await submit(2, 1)).toBe('accept')
  expect(await submit(1, 9)).toBe('ignore')
  await peer.stop()
  const again = await startPeer({ network, root: peer.directory.paths.root })
  expect(again.statements.get(statementOf(key).peer)).toMatchObject({ epoch: 2, seq: 1 })
})

test('an admitted neighbour cannot make a live peer look silent by relaying its next announcement with a false age', async () => {
  const { announcements } = await startPeer({ network })
  const key = await generateKeyPair('Ed25519')
  const { peer } = statementOf(key)
  await announcements.submit(await sealAnnouncement(statementOf(key), key), peer)
  await announcements.receiveFromSync('liar', await sealAnnouncement(statementOf(key, { seq: 2 }), key), 600_000)
  expect(announcements.findAnnouncement(peer)).toMatchObject({ silentMs: 0, statement: { seq: 2 } })
})

test('a stranger cannot hide the failure of a peer by being the first to relay it, with a false age', async () => {
  const { announcements } = await startPeer({ network, isStranger: peer => peer === 'stranger' })
  const key = await generateKeyPair('Ed25519')
  const versions = [{ version: 2, chainId: '0'.repeat(16), phase: 'rolledBack' as const }]
  const envelope = await sealAnnouncement(statementOf(key, { versions }), key)
  await announcements.receiveFromSync('stranger', envelope, 40 * 86_400_000)
  await announcements.receiveFromSync('member', envelope, 0)
  expect(announcements.isLive(statementOf(key).peer)).toBe(true)
})

test('a sync does not check the signatures of announcements that are already known', async () => {
  const { announcements } = await startPeer({ network })
  const key = await generateKeyPair('Ed25519')
  const signedBy = (signer: PrivateKey, seq: number) => sealAnnouncement(statementOf(key, { seq }), signer)
  await announcements.submit(await signedBy(key, 1), 'x')
  const forger = { publicKey: key.publicKey, sign: () => new Uint8Array(64) } as unknown as PrivateKey
  expect(await announcements.receiveFromSync('x', await signedBy(forger, 1), 0)).toMatchObject({ code: 'Known' })
  expect(await announcements.receiveFromSync('x', await signedBy(forger, 2), 0)).toMatchObject({ verdict: 'reject' })
})

test('an absurd age does not give an announcement a time that the status cannot print', async () => {
  const { announcements } = await startPeer({ network })
  const key = await generateKeyPair('Ed25519')
  const { peer } = statementOf(key)
  await announcements.receiveFromSync(peer, await sealAnnouncement(statementOf(key), key), Number.MAX_SAFE_INTEGER)
  expect(new Date(Date.now() - announcements.findAnnouncement(peer)!.silentMs).getFullYear()).toBeGreaterThan(2000)
})

test('strangers cannot crowd the named peers out of the first exchange of a newcomer', async () => {
  const guide = await startPeer({ network })
  const key = await generateKeyPair('Ed25519')
  const { peer: named } = statementOf(key)
  await guide.announcements.submit(await sealAnnouncement(statementOf(key), key), named, 1000)
  const wordy = { version: 2, chainId: '0'.repeat(16), phase: 'known', reason: 'x'.repeat(300) } as const
  for (let i = 0; i < 130; i++) {
    const stranger = await generateKeyPair('Ed25519')
    const statement = statementOf(stranger, { versions: Array.from({ length: 16 }, () => wordy) })
    await guide.announcements.submit(await sealAnnouncement(statement, stranger), 'stranger')
  }
  const newcomer = await startPeer({ network, bootstrap: [guide.address], namedPeers: new Set([guide.id, named]) })
  const knowsNamed = new Promise(resolve => newcomer.sync.onSynced(() => resolve(newcomer.statements.has(named))))
  expect(await knowsNamed).toBe(true)
})

test("a newcomer's first exchange does not favour the peers that have just upgraded", async () => {
  const guide = await startPeer({ network })
  // Long announcements fill one exchange with about 100 peers.
  const wordy = { version: 3, chainId: '0'.repeat(16), phase: 'known', reason: 'x'.repeat(300) } as const
  const versions = Array.from({ length: 16 }, () => wordy)
  for (let i = 0; i < 160; i++) {
    const key = await generateKeyPair('Ed25519')
    const floor = i < 100 ? 1 : 2
    await guide.announcements.submit(await sealAnnouncement(statementOf(key, { floor, versions }), key), 'x')
  }
  const newcomer = await startPeer({ network, bootstrap: [guide.address], isJoining: true })
  const sample = await new Promise<Announcement[]>(resolve =>
    newcomer.sync.onSynced(() => resolve([...newcomer.statements.values()]))
  )
  expect(sample.length).toBeLessThan(120)
  // By chance alone, this fails less than once in a million runs.
  expect(sample.filter(({ floor }) => floor === 2).length).toBeLessThan(55)
})

test("a stranger's gossip cannot select the peers from which a newcomer chooses its version", async () => {
  const stranger = await startPeer({ network })
  const newcomer = await startPeer({
    network,
    bootstrap: [stranger.address],
    isJoining: true,
    isStranger: peer => peer === stranger.id
  })
  await until(() => stranger.announcements.listSubscribers().includes(newcomer.id), 'the newcomer subscribes')
  await newcomer.sync.stop()
  const key = await generateKeyPair('Ed25519')
  await stranger.announcements.receiveFromSync(statementOf(key).peer, await sealAnnouncement(statementOf(key), key), 0)
  stranger.announcements.announce(createAnnouncementContent(1))
  await until(() => newcomer.statements.has(stranger.id), 'the newcomer receives the later message')
  expect([...newcomer.statements.keys()]).toEqual([stranger.id])
})

test('a newcomer takes announcements only from the peers of its ticket at first', async () => {
  const { announcements } = await startPeer({ network, isJoining: true, namedPeers: new Set(['ticket']) })
  const key = await generateKeyPair('Ed25519')
  const envelope = await sealAnnouncement(statementOf(key), key)
  expect(await announcements.receiveFromSync('possibly revoked', envelope, 0)).toMatchObject({ code: 'Hearsay' })
  expect(await announcements.receiveFromSync(statementOf(key).peer, envelope, 0)).toMatchObject({ code: 'Hearsay' })
  expect(await announcements.receiveFromSync('ticket', envelope, 0)).toMatchObject({ verdict: 'accept' })
})

test('deletes a stored announcement only if the core has forgotten its peer', async () => {
  const peer = await startPeer({ network })
  const [departed, back] = [await generateKeyPair('Ed25519'), await generateKeyPair('Ed25519')]
  for (const key of [departed, back])
    await peer.announcements.submit(await sealAnnouncement(statementOf(key), key), 'x', 60_000)
  // The core never forgets a member.
  for (const entry of peer.roster.listLiveFirst())
    peer.roster.set(entry.announcement.peer, {
      ...entry,
      admission: { by: 'nothing', code: 'NotAdmitted', reason: 'revoked' }
    })
  const forgotten = peer.roster.evictDeparted(1000, { wallMs: 0, monoMs: performance.now() })
  expect(peer.announcements.listAll()).toEqual([])
  await peer.announcements.submit(await sealAnnouncement(statementOf(back, { seq: 2 }), back), 'x')
  await peer.announcements.deleteStored(forgotten)
  expect(await peer.directory.store.readAnnouncements()).toMatchObject([{ peer: statementOf(back).peer }])
})

test('rejects and does not store malformed or wrongly signed announcements', async () => {
  const peer = await startPeer({ network })
  const key = await generateKeyPair('Ed25519')
  const other = await generateKeyPair('Ed25519')
  const good = await sealAnnouncement(statementOf(key), key)
  const flipped = (at: number) => Uint8Array.from(good, (byte, i) => (i === at ? byte ^ 1 : byte))
  const bad: [string, Uint8Array][] = [
    ['empty', new Uint8Array()],
    ['garbage', new Uint8Array(Buffer.from('no envelope'))],
    ['too large', new Uint8Array(envelopeBytesMax + 1)],
    ['signed by another', await sealAnnouncement(statementOf(key), other)],
    ['of another network', await sealAnnouncement(statementOf(key, { network: 'cd'.repeat(32) }), key)],
    ['by a key that is slow to verify', await slowEnvelope()],
    ...Array.from({ length: good.length }, (_, at): [string, Uint8Array] => [`altered at ${at}`, flipped(at)])
  ]
  for (const [what, envelope] of bad)
    expect((await peer.announcements.submit(envelope, 'x')).verdict, what).toBe('reject')
  expect(peer.announcements.listAll()).toEqual([])
  expect(await peer.directory.store.readAnnouncements()).toEqual([])
})

test('ignores announcements of a peer that announces too often', async () => {
  const peer = await startPeer({ network })
  const key = await generateKeyPair('Ed25519')
  const verdicts = []
  for (let seq = 1; seq <= 40; seq++) {
    const envelope = await sealAnnouncement(statementOf(key, { seq }), key)
    verdicts.push((await peer.announcements.submit(envelope, 'x')).verdict)
  }
  expect(verdicts.filter(each => each === 'accept').length).toBeLessThanOrEqual(31)
  expect(verdicts.at(-1)).toBe('ignore')
})

test.each(['itself', 'an admitted neighbour'])(
  "a stranger that replays a peer's old announcements cannot keep out the newest one from %s",
  async sender => {
    const { announcements } = await startPeer({ network, isStranger: peer => peer === 'stranger' })
    const key = await generateKeyPair('Ed25519')
    const { peer } = statementOf(key)
    const sealed = (seq: number) => sealAnnouncement(statementOf(key, { seq }), key)
    for (let seq = 1; seq <= 40; seq++) await announcements.submit(await sealed(seq), 'stranger')
    await announcements.receiveFromSync(sender === 'itself' ? peer : 'member', await sealed(50), 0)
    expect(announcements.findAnnouncement(peer)?.statement.seq).toBe(50)
  }
)

test('announces again with a higher epoch after another process announced with its key', async () => {
  const peer = await startPeer({ network })
  const hearer = await startPeer({ network, bootstrap: [peer.address] })
  peer.announcements.announce(createAnnouncementContent(1))
  const { identity } = peer.directory
  const envelope = await sealAnnouncement(statementOf(identity, { epoch: 7, seq: 3 }), identity)
  expect((await hearer.announcements.submit(envelope, 'x')).verdict).toBe('accept')
  expect((await peer.announcements.submit(envelope, hearer.id)).verdict).toBe('ignore')
  await until(() => hearer.statements.get(peer.id)?.epoch === 8, 'the other peer accepts the new epoch')
})

async function slowEnvelope(): Promise<Uint8Array> {
  const key = await generateKeyPair('secp256k1')
  return sealAnnouncement(statementOf(key), key)
}
