import { cp, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import type { LocalPeer } from '@instar/cli/testing'
import type { PeerStatus } from '@instar/node/control'
import { expect, test } from 'vitest'
import { intSetModule } from '../fixtures/modules.js'
import { network } from '../fixtures/network.js'
import { create, instar, joinWith, shortName, untilAdmissionIs } from './admission.js'

/** Options that write the signed document to a file, without asking for confirmation or waiting for other peers. */
const signed = (file: string) => ['--yes', '--wait', '0s', '--out', join(network.directory, file)]

test('a peer whose only neighbour is a stranger downloads no new version', async () => {
  await create()
  const [first, cutOff] = (await network.startPeers(['first', 'cut-off'])) as [LocalPeer, LocalPeer]
  const stranger = await joinWith('stranger', await network.ticket())
  await untilAdmissionIs(cutOff, first, true)
  await untilAdmissionIs(cutOff, stranger, false)
  await cutOff.stop()
  await network.upgrade(first, { modules: [intSetModule(2)], schedule: 'manual', probation: '0s' })
  const phaseOf = ({ versions }: PeerStatus) => versions.find(({ version }) => version === 2)?.phase
  await stranger.until('knows the version', ({ newest }) => newest === 2)
  await expect.poll(async () => (await stranger.control.why()).summary, { timeout: 30_000 }).toContain('were asked')
  expect(await readdir(join(stranger.dataDirectory, 'bundles'))).toEqual(['.partial'])
  // No member sends code to a stranger, so this one gets it by other means.
  await stranger.stop()
  await cp(join(first.dataDirectory, 'bundles'), join(stranger.dataDirectory, 'bundles'), { recursive: true })
  await stranger.start()
  await stranger.until('has the code', status => phaseOf(status) === 'waiting')
  await first.stop()

  // The peer has also lost the code of its running version. It may fetch that from the stranger.
  await rm(join(cutOff.dataDirectory, 'bundles'), { recursive: true })
  await cutOff.start({ words: ['--set', `bootstrap=${stranger.addresses[0]!}`] })
  await cutOff.until('serves version 1', ({ served }) => served !== undefined)
  await expect
    .poll(async () => (await cutOff.control.why()).summary, { timeout: 30_000 })
    .toContain('waits for a connection to an admitted peer')
  expect(phaseOf(await cutOff.status())).toBe('fetching')
  await first.start()
  await cutOff.until('has the code', status => phaseOf(status) === 'waiting')
})

test('a revoked peer is ignored and delays no upgrade until the revocation is undone', async () => {
  await create()
  const [first, second, liar] = (await network.startPeers(['first', 'second', 'liar'])) as [
    LocalPeer,
    LocalPeer,
    LocalPeer
  ]
  for (const at of [first, second]) await untilAdmissionIs(at, liar, true)
  await instar(first, 'member', 'revoke', shortName(liar), ...signed('revocation.json'))
  for (const at of [first, second]) await untilAdmissionIs(at, liar, false)
  await liar.until('it knows why', ({ problems }) => problems.join().includes(`instar member revoke --undo ${liar.id}`))

  // Kill the peer to show that the upgrade no longer waits for it. If the peer were still admitted, the upgrade would wait ten minutes
  // (§1).
  await liar.kill()
  await network.upgrade(first, { modules: [intSetModule(2)], stable: '0s' })
  for (const peer of [first, second])
    await peer.until('runs version 2', ({ running, floor }) => running.version === 2 && floor === 2)

  await instar(first, 'member', 'revoke', '--undo', shortName(liar), ...signed('undone.json'))
  await liar.start()
  for (const at of [first, second]) await untilAdmissionIs(at, liar, true)
})

test('no peer waits for one that was declared gone, and that peer takes part again after its next start', async () => {
  await create()
  const [first, second, away] = (await network.startPeers(['first', 'second', 'away'])) as [
    LocalPeer,
    LocalPeer,
    LocalPeer
  ]
  for (const at of [first, second]) await untilAdmissionIs(at, away, true)
  await away.kill()
  await network.upgrade(first, { modules: [intSetModule(2)], stable: '0s', retireAfter: '0s' })
  const waiting = await first.until('it waits for the peer that is away', ({ versions }) =>
    versions.some(({ version, reason }) => version === 2 && reason?.includes(shortName(away)) === true)
  )
  expect(waiting.running.version).toBe(1)

  await instar(first, 'member', 'gone', shortName(away), ...signed('gone.json'))
  for (const peer of [first, second]) {
    await peer.until('has retired version 1', ({ running, served }) => running.version === 2 && served?.[0] === 2)
    await untilAdmissionIs(peer, away, false)
  }

  await away.start()
  await away.until('follows', ({ running }) => running.version === 2)
  for (const peer of [first, second]) await untilAdmissionIs(peer, away, true)
  expect((await first.status()).admission.excluded).toEqual([])
})

test('a published invitation admits any number of peers for 90 days, and its revocation excludes them all', async () => {
  await create()
  const [first] = (await network.startPeers(['first'])) as [LocalPeer]
  const [{ ticket, serial, expires } = {}] = await instar(first, 'ticket', '--expires', '90d')
  expect(Date.parse(String(expires))).toBeGreaterThan(Date.now() + 89 * 86_400_000)
  const guests = await Promise.all(['one', 'two'].map(name => joinWith(name, String(ticket))))
  for (const guest of guests) await untilAdmissionIs(first, guest, true)
  await network.upgrade(first, { modules: [intSetModule(2)], stable: '0s' })
  for (const guest of guests) await guest.until('commits version 2', ({ floor }) => floor === 2)
  await instar(first, 'member', 'revoke', String(serial), '--yes', '--out', `${network.directory}/revocation.json`)
  for (const guest of guests) await untilAdmissionIs(first, guest, false)
})
