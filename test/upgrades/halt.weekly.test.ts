import { cp, mkdir, readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { colorSet } from '@instar/examples'
import type { LocalPeer } from '@instar/cli/testing'
import { describe, test } from 'vitest'
import { expireTrust } from '../fixtures/expired-trust.js'
import { intSetModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { isVersionInPhase, publishHaltOrResume } from './halt.js'

/** Creates a folder with only the halt keys. If it had more keys, publishing a halt would also renew the expired trust documents. */
async function haltKeys(): Promise<string> {
  const directory = join(network.directory, 'halt-keys')
  await mkdir(directory, { mode: 0o700 })
  for (const name of await readdir(network.keysDirectory))
    if (name.startsWith('halt')) await cp(join(network.keysDirectory, name), join(directory, name))
  return directory
}

describe('a halt', () => {
  test('with --unload ends an introduction, even if trust has expired, and takes effect at a peer that does not know the version yet', async () => {
    await createNetwork({ classes: [intSetModule(1)] })
    const [one, two] = (await network.startPeers(['one', 'two'])) as [LocalPeer, LocalPeer]
    await two.stop()
    await network.upgrade(one, { modules: [intSetModule(2)], schedule: 'manual' })
    await one.until('serves version 2', status => status.served?.[1] === 2)
    const client = await network.client()
    const young = client.object(colorSet, one.id, { version: 2, deadlineMs: 30_000 })
    await young.insertColor(1, 'blue')
    await expireTrust(one, network.keysDirectory)
    await one.until('says that its metadata are stale', ({ trust }) => !trust.fresh)
    await publishHaltOrResume('halt', one, ['--unload'], await haltKeys())
    await one.until('serves version 1 only', status => status.served?.[1] === 1)
    await two.start({ words: ['--set', `bootstrap=${one.addresses[0]!}`] })
    await two.until('holds it', status => isVersionInPhase(2, 'halted')(status) && status.served?.[1] === 1)
    await publishHaltOrResume('resume', one)
    for (const peer of [one, two]) await peer.until('serves version 2', status => status.served?.[1] === 2)
  })
})
