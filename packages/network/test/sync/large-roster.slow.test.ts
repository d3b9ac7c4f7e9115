import { effectiveHaltOrders } from '@instar/signer/internal'
import { generateKeyPair } from '@libp2p/crypto/keys'
import { afterEach, expect, test, vi } from 'vitest'
import { sealAnnouncement } from '../../src/overlay/announcement-envelope.js'
import { makeNetwork } from '../authors.js'
import { signHaltDocument } from '../orders.js'
import { createAnnouncementContent, startPeer, stopPeers, until } from '../peers.js'

afterEach(stopPeers)

test('a peer fetches each page of a large roster once, and a halt and a failure pass a page that is stuck', async () => {
  const authors = await makeNetwork()
  const { network, documents } = authors
  // With this "random" number, the first regular sync comes after the test.
  const start = () => startPeer({ network, documents, syncRandom: () => 1000, syncLimits: { turnMs: 8000 } })
  const [peer, first, second] = [await start(), await start(), await start()]
  const keys = await Promise.all(Array.from({ length: 400 }, () => generateKeyPair('Ed25519')))
  const idAt = (index: number) => keys[index]!.publicKey.toString()
  async function announce(index: number, seq: number, phase: 'known' | 'failed', receivers = [first]) {
    // About 100 of these long announcements fill a page.
    const version = { version: 2, chainId: '0'.repeat(16), phase, reason: 'x'.repeat(300) }
    const content = createAnnouncementContent(1, { versions: Array.from({ length: 16 }, () => version) })
    const statement = { ...content, format: 1 as const, network, peer: idAt(index), epoch: 1, seq }
    const envelope = await sealAnnouncement(statement, keys[index]!)
    for (const { announcements } of receivers) await announcements.submit(envelope, 'operator')
  }
  for (const index of keys.keys()) await announce(index, 1, 'known', [first, second])
  const receiveFromSync = vi.spyOn(peer.announcements, 'receiveFromSync')
  await Promise.all([first, second].map(({ address }) => peer.overlay.connect(address)))
  await until(() => peer.roster.size === keys.length, 'the peer knows all members')
  await Promise.all([first, second].map(({ id }) => peer.sync.pullFrom(id)))
  expect(receiveFromSync).toHaveBeenCalledTimes(keys.length)

  await second.stop()
  const [stuck, released] = [Promise.withResolvers<undefined>(), Promise.withResolvers<undefined>()]
  receiveFromSync.mockImplementationOnce(async (...heard) => {
    stuck.resolve(undefined)
    await released.promise
    return peer.announcements.receiveFromSync(...heard)
  })
  await announce(0, 2, 'known')
  const page = peer.sync.pullFrom(first.id)
  await stuck.promise
  first.heads.stop()
  await announce(1, 2, 'failed')
  for (const document of [...(await authors.next()), await signHaltDocument(authors, 2)])
    await first.trust.submit(document, 'operator')
  await peer.sync.pullOnClaim(first.id)
  const seqs = [0, 1].map(index => peer.statements.get(idAt(index))?.seq)
  released.resolve(undefined)
  expect([effectiveHaltOrders(peer.trust.state()).get(2)?.order, seqs]).toEqual(['halt', [1, 2]])
  await page
})
