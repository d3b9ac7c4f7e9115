// These tests check which data each rollback mode (`back`) keeps or loses after a failed trial (§8).

import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { runInstar, type LocalPeer } from '@instar/cli/testing'
import { describe, expect, test } from 'vitest'
import { namedCounter } from '../fixtures/counter-by-name.js'
import { counter } from '../fixtures/counter.js'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { isVersionInPhase, patchUnderLoad, reasonOf } from './rollbacks.js'

async function instar(words: readonly string[]): Promise<string> {
  const { code, out, err } = await runInstar(words)
  expect(code, `${words.join(' ')}: ${err}${out}`).toBe(0)
  return out
}

/** Creates a peer whose counter is at 3, and publishes version 2. @param back how the peer can roll back from version 2 */
async function published(back: 'copy' | 'transform', stable: string) {
  await createNetwork({ classes: [fixtureModule('counter')] })
  const peer = network.addPeer('peer')
  await peer.start()
  const client = await network.client()
  const at1 = client.object(counter, peer.id, { version: 1, deadlineMs: 60_000 })
  const at2 = client.object(namedCounter, peer.id, { version: 2, deadlineMs: 60_000 })
  for (let i = 0; i < 3; i++) await at1.increment()
  await network.upgrade(peer, { modules: [fixtureModule('counter-by-name')], back, stable, retireAfter: '1h' })
  return { peer, at1, at2 }
}

test('a faulty patch keeps running until the operator decides, if the old code cannot read what it has written', async () => {
  const { peer, known, stop } = await patchUnderLoad('ledger/v1-strict', 'ledger/v1-patch-notes')
  const status = await peer.until('is held', each => reasonOf(each).includes('it is held on trial')).finally(stop)
  expect(status.running.version).toBe(2)
  expect(reasonOf(status)).toContain(
    'it does not roll back by itself: version 2 has written the entry "note", which version 1 cannot read: note is no number'
  )
  await peer.control.rollBack(2)
  await peer.until('has rolled back', isVersionInPhase(2, 'rolledBack'))
  await known.check(peer, 'after rolling back')
})

const halt = (peer: LocalPeer): Promise<string> =>
  instar([
    ...['halt', '2', '--reason', 'it is wrong', '--yes', '--keys', network.keysDirectory, '--data', peer.dataDirectory],
    ...['-o', join(network.directory, 'halt.json'), '--wait', '0s']
  ])

const signedWords = async (): Promise<string> => {
  const folder = join(network.directory, 'upgrade-1')
  return instar(['proposal', 'show', join(folder, 'proposal.json'), '--data', network.peers[0]!.dataDirectory])
}

describe('a failed trial', () => {
  test('rolls back by a copy, and loses exactly the calls that it acknowledged, as the plan says', async () => {
    const { peer, at1, at2 } = await published('copy', '1h')
    expect(await signedWords()).toContain('calls acknowledged during the trial are UNDONE')
    await peer.until('is on trial', isVersionInPhase(2, 'trial'))
    for (let i = 4; i <= 6; i++) expect(await at2.increment()).toBe(i)
    await halt(peer)
    await peer.until('has rolled back', isVersionInPhase(2, 'rolledBack'))
    expect(await at1.value()).toBe(3)
    expect(await at1.increment()).toBe(4)
  })

  test('rolls back by its reverse transform, and loses only what its author has declared', async () => {
    const { peer, at1, at2 } = await published('transform', '1h')
    expect(await signedWords()).toContain('it LOSES the name')
    await peer.until('is on trial', isVersionInPhase(2, 'trial'))
    expect(await at2.increment()).toBe(4)
    await at2.rename('lost')
    await halt(peer)
    await peer.until('has rolled back', isVersionInPhase(2, 'rolledBack'))
    expect(await at1.value()).toBe(4)
    expect(await at1.increment()).toBe(5)
    const aside = async () => readFile((await peer.status()).setAside?.[0]?.path ?? '', 'utf8')
    await expect.poll(aside, { timeout: 60_000 }).toContain(JSON.stringify({ key: 'name', value: '"lost"' }))
  })

  test('does not begin if the rollback fails on the state of this peer', async () => {
    await createNetwork({ classes: [fixtureModule('counter')] })
    const peer = network.addPeer('peer')
    await peer.start()
    const client = await network.client()
    const at1 = client.object(counter, peer.id, { version: 1, deadlineMs: 60_000 })
    await at1.increment()
    await network.upgrade(peer, { modules: [fixtureModule('counter-without-return')], back: 'transform', stable: '1h' })
    const { versions, running } = await peer.until('has failed', isVersionInPhase(2, 'failed'))
    expect(running.version).toBe(1)
    expect(versions.find(each => each.version === 2)?.reason).toMatch(
      /could not roll back to version 1: .*what is a value/
    )
    expect(await at1.increment()).toBe(2)
  })
})

test('a peer that rolls back from a faulty patch keeps every acknowledged write of the trial (R22)', async () => {
  const { peer, known, stop } = await patchUnderLoad('ledger/v1', 'ledger/v1-patch')
  const before = known.acknowledged
  const status = await peer.until('has rolled back', isVersionInPhase(2, 'rolledBack')).finally(stop)
  expect(status.running.version).toBe(1)
  expect(reasonOf(status)).toMatch(/% of its calls failed/)
  expect(known.acknowledged).toBeGreaterThan(before)
  await known.check(peer, 'after rolling back')
})
