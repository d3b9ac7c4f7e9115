import { instarVersion } from '@instar/formats'
import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork } from '../fixtures/network.js'
import { createNewerAuthor, patchWithUnknownFields } from './newer-author.js'
import {
  fetchStatusByCli,
  laterRelease,
  releaseUpdate,
  runInstarAtPeer,
  runSigningCommand,
  selfUpdateOptions,
  untilReleaseAndPhase
} from './updates.js'

test('a peer never runs a version that it cannot read, and installs an update of Instar behind it', async () => {
  const network = await createNetwork({ classes: [fixtureModule('counter')] })
  const peer = network.addPeer('a')
  await peer.start({ words: selfUpdateOptions })
  // Version 2 only brings the archive to the peer.
  await releaseUpdate(peer, laterRelease(1), '--schedule', 'manual', '--no-wait')
  await runSigningCommand(peer, 'halt', '2')
  const author = await createNewerAuthor(network.directory, 'peer-1')
  await author.publish(patchWithUnknownFields(laterRelease(2)))
  const needs = `Version 3 needs Instar >=${laterRelease(2)}, and this peer runs ${instarVersion}`
  await peer.until('says what it needs', ({ problems }) => problems.join().includes(needs))
  await expect(runSigningCommand(peer, 'revert')).rejects.toThrow('install the newer Instar here')

  await author.publish(([, update]) => {
    const { instar } = update!
    return { ...update, instar: { ...instar, schedule: { ...instar!.schedule, strategy: { type: 'eager' } } } }
  })
  await runInstarAtPeer(peer, 'network', 'renew', '--keys', network.keysDirectory)
  await untilReleaseAndPhase(peer, laterRelease(1), 4, 'committed')
  expect((await fetchStatusByCli(peer)).running.version).toBeLessThan(3)
  expect(await runInstarAtPeer(peer, 'call', 'increment')).toContain('1')
  await runSigningCommand(peer, 'halt', '3')
  await untilReleaseAndPhase(peer, laterRelease(1), 3, 'halted')
}, 600_000)
