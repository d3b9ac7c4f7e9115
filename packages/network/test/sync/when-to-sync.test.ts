import type { Stream } from '@libp2p/interface'
import { lpStream } from '@libp2p/utils'
import { afterEach, expect, test } from 'vitest'
import { decompress } from '../../src/overlay/compression.js'
import { makeNetwork } from '../authors.js'
import { createAnnouncementContent, startPeer, stopPeers, until, type TestPeer } from '../peers.js'
import { decodeSyncMessage, encodeSyncMessage, syncProtocol } from '../../src/sync/messages.js'

afterEach(stopPeers)

/** A "random" number so large that the first regular sync comes after the end of the test. */
const noRegularSync = { syncRandom: () => 1000 }

/** Records, for each sync that a peer completes, whether the other peer was still a newcomer. */
function recordSyncs(peer: TestPeer): boolean[] {
  const syncs: boolean[] = []
  peer.sync.onSynced((_, isNewcomer) => syncs.push(isNewcomer))
  return syncs
}

test('a sync continues after a page that another neighbour has delivered first', async () => {
  const { network, documents, next } = await makeNetwork()
  const later = await next()
  const complete = await startPeer({ network, documents: [...documents, ...later] })
  const [peer, neighbour] = [await startPeer({ network, ...noRegularSync }), await startPeer({ network })]
  async function sendTwoPages(stream: Stream) {
    const frames = lpStream(stream)
    const hello = decodeSyncMessage(decompress((await frames.read()).subarray(), Infinity))
    if (hello.verdict !== 'accept' || hello.value.type !== 'hello') return
    await frames.write(encodeSyncMessage({ ...hello.value, heads: complete.trust.heads() }))
    await frames.read()
    for (const document of documents) await peer.trust.submit(document, 'another neighbour')
    await frames.write(encodeSyncMessage({ type: 'documents', documents }))
    await frames.read()
    await frames.write(encodeSyncMessage({ type: 'documents', documents: later }))
  }
  await neighbour.overlay.handle(syncProtocol, sendTwoPages, { force: true })

  const versionsAfterSync = new Promise(resolve => peer.sync.onSynced(() => resolve(peer.versions())))
  await peer.overlay.connect(neighbour.address)
  expect(await versionsAfterSync).toEqual([1, 2])
})

test('a newcomer syncs again as soon as the peer of its ticket has joined', async () => {
  const { network, documents } = await makeNetwork()
  const inviter = await startPeer({ network, documents })
  const namedPeers = new Set([inviter.id])
  const newcomer = await startPeer({ network, documents, namedPeers, isJoining: true, ...noRegularSync })
  const syncs = recordSyncs(newcomer)
  await newcomer.overlay.connect(inviter.address)
  await until(() => syncs.length > 0 && inviter.announcements.listSubscribers().length === 1, 'they have met')
  expect(syncs).toEqual([true])

  inviter.announcements.announce(createAnnouncementContent(1))
  await until(() => syncs.length > 1, 'the newcomer syncs again')
  expect(syncs).toEqual([true, false])
})

test('relayed claims of a newer version cause one sync in ten seconds for each claimant', async () => {
  const { network, documents } = await makeNetwork()
  const start = () => startPeer({ network, documents })
  const [relay, liar, otherLiar] = [await start(), await start(), await start()]
  let nowMs = Date.now()
  const peer = await startPeer({ network, documents, now: () => nowMs, ...noRegularSync })
  const syncs = recordSyncs(peer)
  await peer.overlay.connect(relay.address)
  await until(() => syncs.length === 1, 'it has synced with the relay')

  let version = 10
  async function syncsCausedBy({ announcements }: TestPeer): Promise<number> {
    const [before, previous] = [syncs.length, announcements.ownEnvelope()]
    announcements.announce(createAnnouncementContent(version++))
    await until(() => announcements.ownEnvelope() !== previous, 'the claim is signed')
    expect((await peer.announcements.submit(announcements.ownEnvelope()!, relay.id)).verdict).toBe('accept')
    // This sync waits for one that the claim has started.
    await peer.sync.pullFrom(relay.id)
    return syncs.length - before - 1
  }
  expect([await syncsCausedBy(liar), await syncsCausedBy(liar), await syncsCausedBy(otherLiar)]).toEqual([1, 0, 1])
  nowMs += 10_000
  expect(await syncsCausedBy(liar)).toBe(1)
})
