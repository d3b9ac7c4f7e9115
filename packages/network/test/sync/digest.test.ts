import { createHash } from 'node:crypto'
import { generateKeyPair } from '@libp2p/crypto/keys'
import * as fc from 'fast-check'
import { afterEach, expect, test, vi } from 'vitest'
import { sealAnnouncement } from '../../src/overlay/announcement-envelope.js'
import { syncLimits } from '../../src/overlay/limits.js'
import { listRosterStamps } from '../../src/sync/compare-rosters.js'
import { computeRosterBucketCount, computeRosterBucketIndex, type RosterStamp } from '../../src/sync/digest.js'
import { RosterExchange } from '../../src/sync/roster-exchange.js'
import { createAnnouncementContent, startPeer, stopPeers } from '../peers.js'

afterEach(stopPeers)

/** The digest without any cache. */
function computeDigest(stamps: readonly RosterStamp[], count: number): string[] {
  return Array.from({ length: count }, (_, index) => {
    const lines = stamps
      .filter(([peer]) => computeRosterBucketIndex(peer, count) === index)
      .map(stamp => stamp.join(' '))
    return createHash('sha256').update(lines.sort().join('\n')).digest('base64url').slice(0, 12)
  })
}

test('cached digests equal fresh ones after any changes', async () => {
  const network = 'ab'.repeat(32)
  const { announcements, roster } = await startPeer({ network })
  const followUps = { notePage: vi.fn(), countGossip: vi.fn() }
  const rosters = new RosterExchange({
    announcements,
    followUps,
    liveness: { handleDisagreement: vi.fn() },
    limits: syncLimits
  })
  const keys = await Promise.all(Array.from({ length: 20 }, () => generateKeyPair('Ed25519')))
  const changes = fc.constantFrom('announce', 'announce', 'silence', 'revive', 'forget', 'own')
  let seq = 0
  await fc.assert(
    fc.property(fc.constantFrom(...keys), changes, async (key, change) => {
      const peer = key.publicKey.toString()
      const statement = { ...createAnnouncementContent(1), format: 1 as const, network, peer, epoch: 1, seq: ++seq }
      if (change === 'announce') await announcements.submit(await sealAnnouncement(statement, key), 'operator')
      else if (change === 'own') announcements.announce(createAnnouncementContent(seq))
      else if (change === 'forget') roster.set(peer, undefined)
      else announcements.setSilence([peer], change === 'silence' ? 1000 : undefined)
      const stamps = listRosterStamps(announcements)
      expect(rosters.digests().whole()).toEqual(computeDigest(stamps, 1))
      expect(rosters.digests().byBucket()).toEqual(computeDigest(stamps, computeRosterBucketCount(stamps.length)))
    })
  )
})
