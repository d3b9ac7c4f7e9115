import { mkdtemp, rm, writeFile } from 'node:fs/promises'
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
