// A signed halt stops a version at all peers, in every phase, and even if the trust documents have expired. A signed resume ends the halt
// (§4).

import { cp, mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { colorSet, intSet } from '@instar/examples'
import { createLocalNetwork, type LocalNetwork, type LocalPeer } from '@instar/local-network'
import type { PeerStatus } from '@instar/node/control'
import { afterEach, describe, expect, test } from 'vitest'
import { modules } from '../fixtures/faulty/modules.js'
import { stumblingBlock } from '../fixtures/faulty/plant.js'
import { intSetModule, twinModule } from '../fixtures/modules.js'
import { pauseBetweenCalls } from '../fixtures/pace.js'
import { runsEverything } from '../fixtures/selection.js'
import { expireTrust } from '../fixtures/expired-trust.js'
import { instar } from '../fixtures/two-futures.js'

let network: LocalNetwork
afterEach(() => network.stop())

const phaseAt = (version: number, phase: string) => (status: PeerStatus) =>
  status.versions.some(each => each.version === version && each.phase === phase)

const order = (word: 'halt' | 'resume', via: LocalPeer, more: readonly string[] = [], keys = network.keysDirectory) =>
  instar([
    ...[word, '2', '--reason', 'it loses colours', '--yes', '--keys', keys],
    ...['--data', via.dataDirectory, '-o', join(network.directory, `${word}.json`), '--wait', '0s', ...more]
  ])

/** Creates a folder with only the halt keys. If it had more keys, publishing a halt would also renew the expired trust documents. */
async function haltKeys(): Promise<string> {
  const directory = join(network.directory, 'halt-keys')
  await mkdir(directory, { mode: 0o700 })
  for (const name of await readdir(network.keysDirectory))
    if (name.startsWith('halt')) await cp(join(network.keysDirectory, name), join(directory, name))
  return directory
}

/** Inserts and reads elements until the signal aborts. Throws an error if an answer is wrong. */
async function keepCalling(peer: LocalPeer, signal: AbortSignal): Promise<number> {
  const client = await network.client()
  const set = client.object(intSet, peer.id, { version: 1, deadlineMs: 60_000 })
  let calls = 0
  for (; !signal.aborted; calls++) {
    await set.insert(calls)
    if (!(await set.contains(calls))) throw new Error(`${calls} was acknowledged, and is not there`)
    await pauseBetweenCalls()
  }
  return calls
}

describe('a halt', () => {
  test('makes trials roll back without an error for any caller, and a resume starts them again', async () => {
    network = await createLocalNetwork({ classes: [intSetModule(1)] })
    const [one, two] = (await network.startPeers(['one', 'two'])) as [LocalPeer, LocalPeer]
    await network.upgrade(one, { modules: [twinModule], stable: '1h' })
    for (const peer of [one, two]) await peer.until('has version 2 on trial', phaseAt(2, 'trial'))
    const stop = new AbortController()
    const callers = [one, two].map(peer => keepCalling(peer, stop.signal))

    await order('halt', one)
    for (const peer of [one, two]) {
      const { problems, trust } = await peer.until('has rolled back', phaseAt(2, 'rolledBack'))
      expect(trust.halts).toMatchObject([{ version: 2, reason: 'it loses colours' }])
      expect(problems.join()).toContain('Version 2 is halted')
      expect((await peer.control.why()).versions.find(each => each.version === 2)?.summary).toContain(
        'it loses colours'
      )
    }
    await order('resume', two)
    for (const peer of [one, two]) await peer.until('has it on trial again', phaseAt(2, 'trial'))
    stop.abort()
    for (const calls of await Promise.all(callers)) expect(calls).toBeGreaterThan(0)
  })

  test.runIf(runsEverything)('stops an upgrade during its transform, and the old version continues', async () => {
    network = await createLocalNetwork({ classes: [intSetModule(1)] })
    const [peer] = (await network.startPeers(['one'])) as [LocalPeer]
    const client = await network.client()
    const old = client.object(intSet, peer.id, { version: 1, deadlineMs: 60_000 })
    for (const x of [7, stumblingBlock]) await old.insert(x)
    await network.upgrade(peer, { modules: [modules.transformHangs], schedule: 'manual', stable: '0s' })
    await peer.until('serves version 2', status => status.served?.[1] === 2)
    await peer.control.approve(2)
    await peer.until('transforms', phaseAt(2, 'transforming'))
    await order('halt', peer)
    await peer.until('has stopped', phaseAt(2, 'waiting'))
    expect((await peer.status()).running.version).toBe(1)
    expect(await old.contains(7)).toBe(true)
  })

  test.runIf(runsEverything)(
    'with --unload ends an introduction, even if trust has expired, and takes effect at a peer that does not know the version yet',
    async () => {
      network = await createLocalNetwork({ classes: [intSetModule(1)] })
      const [one, two] = (await network.startPeers(['one', 'two'])) as [LocalPeer, LocalPeer]
      await two.stop()
      await network.upgrade(one, { modules: [intSetModule(2)], schedule: 'manual' })
      await one.until('serves version 2', status => status.served?.[1] === 2)
      const client = await network.client()
      const young = client.object(colorSet, one.id, { version: 2, deadlineMs: 30_000 })
      await young.insertColor(1, 'blue')
      await expireTrust(one, network.keysDirectory)
      await one.until('says that its metadata are stale', ({ trust }) => !trust.fresh)
      await order('halt', one, ['--unload'], await haltKeys())
      await one.until('serves version 1 only', status => status.served?.[1] === 1)
      await two.start({ words: ['--bootstrap', one.addresses[0]!] })
      await two.until('holds it', status => phaseAt(2, 'halted')(status) && status.served?.[1] === 1)
      await order('resume', one)
      for (const peer of [one, two]) await peer.until('serves version 2', status => status.served?.[1] === 2)
    }
  )
})
