import { cp, mkdir, readdir, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { fixtureModule } from '../fixtures/modules.js'
import { createNetwork, network } from '../fixtures/network.js'
import { clone } from './installation.js'
import { bundledNodePath, laterRelease, runSigningCommand, selfUpdateOptions } from './updates.js'

test('a peer fetches only those files of its first update that its installation lacks', async () => {
  await createNetwork({ classes: [fixtureModule('counter')] })
  const [publisher, receiver] = [network.addPeer('publisher'), network.addPeer('receiver')]
  await publisher.start()
  await receiver.start({ words: selfUpdateOptions })
  await receiver.until('serves', ({ served }) => served !== undefined)
  await receiver.stop()

  // The peers run from this clone, which has the layout of an archive.
  const archive = join(network.directory, 'instar')
  const unchanged = ['bin/instar', 'node_modules/classic-level', 'packages/cli/dist/bundled/peer.cjs']
  for (const path of unchanged) await cp(join(clone, path), join(archive, path), { recursive: true })
  await mkdir(join(archive, bundledNodePath, '..'), { recursive: true })
  await writeFile(join(archive, bundledNodePath), 'another Node')
  await writeFile(join(archive, bundledNodePath, '../../package.json'), JSON.stringify({ version: '99.0.0' }))
  await writeFile(join(archive, 'packages/cli/package.json'), JSON.stringify({ version: laterRelease(1) }))
  const bundles = join(publisher.dataDirectory, 'bundles')
  const before = await readdir(bundles)
  await runSigningCommand(publisher, 'release', '--instar', archive, '--schedule', 'manual', '--no-wait')

  // The publisher can now send only the changed files.
  const [update = ''] = (await readdir(bundles)).filter(name => !before.includes(name) && !name.startsWith('.'))
  for (const path of unchanged) await rm(join(bundles, update, 'files', path), { recursive: true })
  await receiver.start()
  await receiver.until('has the update', ({ versions }) => versions.some(each => each.phase === 'waiting'))
  expect(await readdir(join(receiver.dataDirectory, 'bundles'))).toContain(update)
}, 180_000)
