// One peer converts a collection in place (§8). The upgrade changes only the stored type, so no simulation object loads its module. Each
// test continues where the test before it ended.

import { existsSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { join } from 'node:path'
import { runCliCaptured } from '@instar/cli'
import { createLocalNetwork } from '@instar/cli/testing'
import { afterAll, beforeAll, expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'

const network = await createLocalNetwork({ classes: [fixtureModule('cards/v1')] })
const peer = network.addPeer('ada')
const backup = join(network.directory, 'backup.tar.gz')
const retainedLine = /convert +v2, cards: 0 % .*; the sweep begins when the previous state expires/

const atSwitch = ['c=Apple', 'b=Lime', 'a=Pear']
const afterPatch = ['c=Apple', 'd=Fig+', 'a=Pear', 'b=Quince+']

async function instar(...words: string[]): Promise<string> {
  const { code, out, err } = await runCliCaptured([...words, '--data', peer.dataDirectory])
  expect(code, `${words.join(' ')}\n${out}${err}`).toBe(0)
  return out
}

async function call(method: string, ...args: string[]): Promise<unknown> {
  return (await peer.control.call({ method, args, timeoutMs: 60_000 })).result
}

async function release(module: string, version: number): Promise<void> {
  await network.upgrade(peer, { modules: [fixtureModule(module)], stable: '0s' })
  await peer.until(`commits version ${version}`, ({ floor }) => floor === version)
}

/** Stops the peer, restores a backup or a retained state, and starts the peer again. */
async function restore(fileOrVersion: string): Promise<void> {
  await peer.stop()
  await instar('peer', 'restore', fileOrVersion, '--yes')
  await peer.start()
  await peer.until('serves', ({ served }) => served !== undefined)
}

beforeAll(async () => {
  await peer.start()
  await peer.until('serves', ({ served }) => served !== undefined)
  for (const [key, title] of Object.entries({ a: 'Pear', b: 'Lime', c: 'Apple' })) await call('put', key, title)
})
afterAll(() => network.stop())

test('an upgrade of only the stored type converts in place, and the status shows that conversion', async () => {
  await release('cards/v2', 2)
  await call('put', 'b', 'Quince')
  expect(await call('list')).toEqual(['c=Apple', 'a=Pear', 'b=Quince*'])
  const { host } = await peer.until('waits with its sweep', each => each.host.conversions?.[0]?.phase === 'retained')
  expect(host.conversions).toEqual([{ version: 2, collections: ['cards'], phase: 'retained', share: 0 }])
  expect(await instar('status')).toMatch(retainedLine)
})

test('a patch reads the entries in their old form, also after a clean-up and a restart', async () => {
  await release('cards/v3-patch', 3)
  await call('put', 'd', 'Fig')
  expect(await call('list')).toEqual(afterPatch)
  await instar('peer', 'gc')
  await peer.stop()
  await peer.start()
  await peer.until('still converts', ({ host }) => host.conversions?.[0]?.phase === 'retained')
  expect(await call('list')).toEqual(afterPatch)
  await instar('peer', 'backup', backup)
})

test('`peer restore` returns the state of the switch, and a second restore undoes that', async () => {
  // The backup must bring its own checkpoint, so the first restore of a state comes after the backup's.
  await restore(backup)
  expect(await call('list')).toEqual(afterPatch)
  await restore('1')
  expect((await peer.status()).running.version).toBe(1)
  expect(await call('list')).toEqual(atSwitch)
  await call('put', 'a', 'Date')
  await restore('3')
  expect((await peer.status()).running.version).toBe(3)
  expect(await call('list')).toEqual(afterPatch)
})

test('when the previous state expires, the sweep finishes, and the status no longer shows the conversion', async () => {
  await restore(backup)
  await peer.until('still converts', ({ host }) => host.conversions?.[0]?.phase === 'retained')
  const checkpoints = join(peer.dataDirectory, 'state', 'checkpoints')
  expect(await readdir(checkpoints)).toHaveLength(1)
  await instar('peer', 'policy', 'old-states', '0s', '1GiB')
  await instar('peer', 'gc')
  await peer.until('has swept', ({ host }) => host.pid !== undefined && host.conversions === undefined)
  expect(await instar('status')).not.toMatch(/^convert /m)
  expect(await call('list')).toEqual(afterPatch)
  await expect.poll(async () => (existsSync(checkpoints) ? readdir(checkpoints) : [])).toEqual([])
})
