import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { dataPaths } from '@instar/disk'
import { expect, it, onTestFinished } from 'vitest'
import { mergeRestoredSettings } from '../../src/backup/restored-settings.js'

async function createPeer(values: Record<string, string>) {
  const paths = dataPaths(await mkdtemp(join(tmpdir(), 'instar-settings-')))
  onTestFinished(() => rm(paths.root, { recursive: true }))
  await writeFile(paths.config, JSON.stringify({ network: 'a' }))
  await writeFile(paths.serviceConfig, JSON.stringify(values))
  return paths
}

it('names the own databases that a backup lacks (R26)', async () => {
  const [own, shared] = ['own:postgresql://host/db', 'shared:postgresql://host/db']
  const present = await createPeer({ 'database.old': own, 'database.new': own, 'database.common': shared, URL: own })
  const index = { format: 1, network: 'a', peer: '', version: 1, made: '', databases: ['old'] } as const
  expect(await mergeRestoredSettings(present, await createPeer({}), index)).toHaveProperty('uncoveredDatabases', [
    'new'
  ])
})

it('brings back no access that the operator has withdrawn since the backup, but the other values', async () => {
  const access = { 'grant.web.network': 'yes', 'mount.a': '/photos:/a', 'endpoint.port': 'public:80' }
  const [present, backup] = [await createPeer({ KEY: 'new' }), await createPeer({ ...access, KEY: 'old' })]
  await writeFile(backup.config, JSON.stringify({ network: 'a', public: true }))
  await mergeRestoredSettings(present, backup, { format: 1, network: 'a', peer: '', version: 1, made: '' })
  expect(JSON.parse(await readFile(backup.serviceConfig, 'utf8'))).toEqual({ KEY: 'old' })
  expect(JSON.parse(await readFile(backup.config, 'utf8'))).toEqual({ network: 'a' })
})
