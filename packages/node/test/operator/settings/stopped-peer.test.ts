import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { dataPaths } from '@instar/disk'
import { expect, it, onTestFinished } from 'vitest'
import { ServiceConfigFile } from '../../../src/operator/settings/config-file.js'
import { loadGrantedPaths } from '../../../src/operator/settings/stopped-peer.js'

it('grants writes only to sandbox.write and to the mounts with :rw', async () => {
  const directory = await mkdtemp(join(tmpdir(), 'instar-grants-'))
  onTestFinished(() => rm(directory, { recursive: true }))
  const file = await ServiceConfigFile.open(dataPaths(directory).serviceConfig)
  await file.write({ 'mount.a': '/photos:/a', 'mount.b': '/uploads:/b:rw' })
  const granted = await loadGrantedPaths(directory, ['sandbox.read=/fonts', 'sandbox.write=/logs'])
  expect(granted).toEqual({ read: ['/fonts', '/photos'], write: ['/logs', '/uploads'], devices: [] })
})
