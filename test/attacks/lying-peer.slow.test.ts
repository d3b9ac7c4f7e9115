// These tests check that an upgrade's code reaches all peers, even if some peers send wrong bytes, leave or are killed. The code is large,
// so that it is transferred in many pieces.

import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import { describe, it } from 'vitest'
import { network } from '../fixtures/network.js'
import { builtBundle, runs2, startPeers, writeLargeUpgrade } from './lying-peer.js'

describe('a bundle', () => {
  it('reaches all peers although its publisher leaves right after publishing', async () => {
    const [author, first, second] = await startPeers(['author', 'first', 'second'])
    const folder = await network.buildUpgrade(author!, {
      modules: [await writeLargeUpgrade(4)],
      stable: '0s',
      probation: '0s'
    })
    const { id } = await builtBundle(folder)
    const heard = first!.until('has the bundle', ({ versions }) =>
      versions.some(({ version, phase }) => version === 2 && !['known', 'fetching'].includes(phase))
    )
    // Keep this peer stopped until the publisher has left, so that the first peer is its only source for the bundle.
    await second!.stop()
    await network.publish(author!, folder)
    await heard
    await author!.stop()
    await second!.start()
    await second!.until('introduced it', ({ served, running }) => served?.[1] === 2 || running.version === 2, 120_000)
    for (const peer of [first!, second!]) await stat(join(peer.dataDirectory, 'bundles', id, 'manifest.json'))
    await author!.start()
    await Promise.all([author!, first!, second!].map(runs2))
  })
})
