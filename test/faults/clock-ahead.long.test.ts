// The clock of one machine is 300 days ahead, so this machine signs documents that are valid for too long. The other peers must refuse
// them.

import { join } from 'node:path'
import { createLocalNetwork, runInstar, type LocalNetwork, type LocalPeer } from '@instar/cli/testing'
import { afterEach, expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { needs } from '../fixtures/needs.js'
import { createFakedClock, type FakedClock } from './faked-clock.js'

const dayMs = 86_400_000
let network: LocalNetwork
afterEach(() => network.stop())

const refresh = (at: LocalPeer, clock?: FakedClock, ...more: string[]): ReturnType<typeof runInstar> =>
  runInstar(['network', 'renew', '--keys', network.keysDirectory, '--data', at.dataDirectory, ...more], clock?.env)

const freshForDays = async (peer: LocalPeer): Promise<number> =>
  (Date.parse((await peer.status()).trust.freshUntil!) - Date.now()) / dayMs

test(
  'a peer reports its wrong clock, and instar refuses to sign there; other peers refuse what --trust-clock signs',
  needs('faketime'),
  async () => {
    network = await createLocalNetwork({ classes: [fixtureModule('counter')] })
    const [right, wrong] = [network.addPeer('right'), network.addPeer('wrong')]
    await right.start()
    const clock = await createFakedClock(join(network.directory, 'clock'))
    // Check this while the peer is alone. Two peers cannot know which of their clocks is wrong.
    await clock.setDays(300)
    expect((await refresh(right, clock)).err).toContain('is 300 d ahead of that of the peer')
    await clock.setDays(0)
    await wrong.start({ env: clock.env })
    await wrong.until('has met its neighbour', ({ joined, peers }) => joined && peers.length === 1)
    await clock.setDays(300)
    await wrong.until('says that its clock is wrong', ({ problems }) =>
      problems.some(each => each.includes('is 300 d ahead of its only neighbour'))
    )

    expect(await refresh(wrong, clock)).toMatchObject({
      code: 4,
      err: expect.stringContaining('--trust-clock') as unknown
    })
    expect(await refresh(wrong, clock, '--trust-clock')).toMatchObject({ code: 0, err: '' })
    expect(await freshForDays(wrong)).toBeGreaterThan(300)
    const { documents } = await wrong.control.trustDocuments()
    const verdicts = await right.control.submit({ documents })
    expect(verdicts.filter(({ code }) => code !== 'Known').map(({ code }) => code)).toEqual([
      'LivesTooLong',
      'LivesTooLong'
    ])
    expect(await freshForDays(right)).toBeLessThan(8)

    await clock.setDays(0)
    // The peer may still remember the wrong time of its only neighbour.
    expect(await refresh(right, undefined, '--trust-clock')).toMatchObject({ code: 0, err: '' })
    const { freshUntil } = (await right.status()).trust
    await wrong.until('trusts what the others trust', ({ trust }) => trust.freshUntil === freshUntil)
  }
)
