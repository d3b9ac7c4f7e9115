import { generateKeyPair } from '@libp2p/crypto/keys'
import { afterEach, expect, test, vi } from 'vitest'
import { sealAnnouncement } from '../../src/overlay/announcement-envelope.js'
import {
  buildRosterCompareRequest,
  buildRosterCompareResponse,
  listRosterStamps
} from '../../src/sync/compare-rosters.js'
import { computeRosterBucketCount, computeRosterDigest } from '../../src/sync/digest.js'
import { createAnnouncementContent, startPeer, stopPeers, until, type TestPeer, type TestPeerInit } from '../peers.js'

const network = 'ab'.repeat(32)
const day = 86_400_000
afterEach(stopPeers)

/** Starts a member that passes on no addresses, so that it is connected only to `via` and to the peers that join through it. */
async function startMember(via?: TestPeer, init: Partial<TestPeerInit> = {}): Promise<TestPeer> {
  // With this "random" number, the first regular sync comes after the test.
  const peer = await startPeer({ network, syncRandom: () => 1000, ...init })
  vi.spyOn(peer.overlay, 'knownPeers').mockReturnValue([])
  peer.announcements.announce(createAnnouncementContent(1))
  await until(() => peer.announcements.ownEnvelope() !== undefined, 'it has announced itself')
  if (via === undefined) return peer
  await peer.overlay.connect(via.address)
  await until(() => [peer, via].every(each => each.announcements.listSubscribers().length > 0), 'gossip flows')
  await until(() => via.announcements.listSubscribers().includes(peer.id), 'it follows the topic')
  await peer.sync.pullFrom(via.id)
  return peer
}

async function invent() {
  const key = await generateKeyPair('Ed25519')
  const id = key.publicKey.toString()
  const sealed = (seq = 1) =>
    sealAnnouncement({ ...createAnnouncementContent(1), format: 1, network, peer: id, epoch: 1, seq }, key)
  return { id, sealed }
}

const liveAt = (peer: TestPeer, ...others: Array<{ id: string }>) =>
  others.map(({ id }) => peer.announcements.isLive(id))

test('a clean stop is known without a roll call, also to a newcomer, until the peer starts again', async () => {
  const first = await startMember()
  const leaving = await startMember(first)
  await leaving.stop()
  await until(() => !first.announcements.isLive(leaving.id), 'the stop is known')
  const newcomer = await startMember(first)
  expect(newcomer.statements.get(leaving.id)?.hasStopped).toBe(true)
  expect(liveAt(newcomer, first, leaving)).toEqual([true, false])
  await startMember(first, { root: leaving.directory.paths.root })
  await newcomer.sync.pullFrom(first.id)
  expect(liveAt(newcomer, leaving)).toEqual([true])
})

test('a roll call finds a dead peer and the peer behind it, and keeps the distant live ones', async () => {
  const line: TestPeer[] = []
  while (line.length < 5)
    line.push(await startMember(line.at(-1), { lostAfterMs: 3000, syncEveryMs: 2000, syncRandom: Math.random }))
  for (let i = 3; i >= 0; i--) await line[i]!.sync.pullFrom(line[i + 1]!.id)
  const [first, ...others] = line as [TestPeer, ...TestPeer[]]
  expect(liveAt(first, ...others)).toEqual([true, true, true, true])
  await line[3]!.overlay.stop()
  await expect.poll(() => liveAt(first, ...others), { timeout: 30_000 }).toEqual([true, true, false, false])
  expect(first.overlay.neighbours().size).toBe(1)
})

test('after a restart, stored peers are silent until a member reports them live, and a long silence goes on', async () => {
  const [live, dead] = [await invent(), await invent()]
  const first = await startMember()
  await first.announcements.submit(await live.sealed(), 'operator')
  await first.announcements.submit(await dead.sealed(), 'operator', 2 * day)
  const before = await startPeer({ network })
  for (const { envelope, silentMs } of first.announcements.passedOn())
    await before.announcements.submit(envelope, 'operator', silentMs)
  await before.stop()
  const after = await startMember(undefined, { root: before.directory.paths.root })
  expect(liveAt(after, live, dead)).toEqual([false, false])
  await after.sync.pullFrom(await after.overlay.connect(first.address))
  await first.sync.pullFrom(after.id)
  for (const peer of [first, after]) expect(liveAt(peer, live, dead)).toEqual([true, false])
  expect(after.announcements.findAnnouncement(dead.id)?.silentMs).toBeGreaterThan(day)
})

test('a peer that is known only from a file goes silent', async () => {
  const [peer, carried] = [await startMember(undefined, { lostAfterMs: 0 }), await invent()]
  await peer.announcements.submit(await carried.sealed(), 'operator')
  await expect
    .poll(() => peer.announcements.findAnnouncement(carried.id)?.silentMs, { timeout: 30_000 })
    .toBeGreaterThan(0)
})

test("a sync sends only what differs, and a member's report of a death makes no peer silent", async () => {
  const first = await startMember()
  const crowd = await Promise.all(Array.from({ length: 100 }, invent))
  for (const each of crowd) await first.announcements.submit(await each.sealed(), 'operator')
  const second = await startMember(first)
  const digestAt = ({ announcements }: TestPeer) =>
    computeRosterDigest(listRosterStamps(announcements), computeRosterBucketCount(100))
  expect(buildRosterCompareRequest(second.announcements, digestAt(first))).toBeUndefined()

  const [changed, slandered] = [crowd[0]!, crowd[1]!]
  await first.announcements.submit(await changed.sealed(2), 'operator')
  first.announcements.setSilence([slandered.id], day)
  const { request } = buildRosterCompareRequest(second.announcements, digestAt(first))!
  expect(request.buckets.length).toBeLessThanOrEqual(2)
  expect(buildRosterCompareResponse(first.announcements, request, second.id)).toMatchObject({
    silences: [0],
    disputed: [[slandered.id, 1, 1, false]]
  })
  await second.sync.pullFrom(first.id)
  expect(second.statements.get(changed.id)?.seq).toBe(2)
  expect(liveAt(second, slandered)).toEqual([true])
})
