// Tests of admission with real peers. Only admitted peers can delay upgrades or influence other decisions (R21).
import { join } from 'node:path'
import { intSet } from '@instar/examples'
import { runInstar, type LocalPeer } from '@instar/cli/testing'
import { expect, test } from 'vitest'
import { createPeerIds } from '../../packages/signer/test/network-kit.js'
import { network } from '../fixtures/network.js'
import { create, instar, joinWith, shortName, untilAdmissionIs } from './admission.js'

test('a network admits its first peer and those with an invitation; other peers can join and serve, but influence upgrades only once admitted', async () => {
  await create()
  const [first] = (await network.startPeers(['first'])) as [LocalPeer]
  expect((await first.status()).admission).toMatchObject({ admitted: true })
  const [{ ticket } = {}] = await instar(first, 'ticket')
  const guest = await joinWith('guest', String(ticket))
  await untilAdmissionIs(first, guest, true)
  await untilAdmissionIs(guest, first, true)

  // A peer without an invitation can join, but gets no code. The other peers show it as not admitted.
  const stranger = await joinWith('stranger', await network.ticket())
  await untilAdmissionIs(first, stranger, false)
  await expect.poll(async () => (await stranger.control.why()).summary, { timeout: 30_000 }).toContain('were asked')
  await stranger.until('it says what to do', ({ problems }) =>
    problems.join().includes(`instar member admit ${stranger.id} --class IntSet`)
  )
  const admitted = await instar(first, 'member', 'admit', shortName(stranger), '--expires', '20d')
  expect(admitted.at(-1)).toMatchObject({ peer: stranger.id, outcome: 'handedOver' })
  await untilAdmissionIs(first, stranger, true)
  const set = (await network.client()).object(intSet, stranger.id, { version: 1, deadlineMs: 30_000 })
  await set.insert(1)
  expect(await set.contains(1)).toBe(true)

  // One command renews all certificates that came from an invitation or expire soon.
  const renewed = await instar(first, 'member', 'admit', '--all', '--expires', 'never', '--yes')
  expect(renewed.map(each => each['peer']).sort()).toEqual([guest.id, stranger.id].sort())
  await first.until('both are admitted by name for longer', ({ peers }) =>
    peers.every(
      ({ certificate }) =>
        certificate !== undefined && certificate.invitation === undefined && certificate.expires === undefined
    )
  )
  expect(await instar(first, 'member', 'admit', '--all', '--yes')).toEqual([{ admitted: 0 }])

  // The last of these revocations lie in pages. They travel by sync and by file, and survive a restart.
  await stranger.stop()
  await instar(
    first,
    'member',
    'revoke',
    ...createPeerIds(2500),
    stranger.id,
    '--yes',
    '--wait',
    '0s',
    '-o',
    join(network.directory, 'revocation.json')
  )
  await untilAdmissionIs(guest, stranger, false)
  const file = join(network.directory, 'network.tar')
  expect((await runInstar(['network', 'export', file, '--data', first.dataDirectory])).err).toBe('')
  await Promise.all([first.stop(), guest.stop()])
  expect((await runInstar(['network', 'import', file, '--data', stranger.dataDirectory])).code).toBe(0)
  await stranger.start()
  expect((await stranger.status()).admission).toMatchObject({ admitted: false, excludedCounts: { revoked: 2501 } })
})
