import { cpSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { dataPaths } from '@instar/disk'
import { detectSandbox, Launcher } from '@instar/sandbox'
import { pino } from 'pino'
import { expect, it } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { takeFileInventory } from '../../src/count/file-inventory.js'
import { createOutputSuppressingLauncher } from '../../src/rehearsal/muting-launcher.js'
import { createTree } from '../jobs.js'

async function createMutedJob() {
  const paths = dataPaths(createTree())
  const { sandbox } = await detectSandbox(paths)
  const log = pino({ level: 'silent' })
  const launcher = createOutputSuppressingLauncher(new Launcher({ directory: paths.commands, log, sandbox }))
  launcher.mute()
  return { launcher, version: 2, signal: new AbortController().signal }
}

it('counts both layers of an overlay on a muted copy, and copies no file up', needs('bubblewrap'), async () => {
  const [live, image, directory] = [createTree(), createTree(), createTree('data')]
  const database = new DatabaseSync(join(live, 'app'))
  database.exec('PRAGMA journal_mode = WAL; CREATE TABLE t AS SELECT 1')
  cpSync(live, image, { recursive: true })
  database.close()
  const folder = join(directory, 'data')
  writeFileSync(join(folder, 'upload'), '')
  const parts = [{ name: 'data', folder, overlay: { image, directory, isOfData: true } }]
  expect(await takeFileInventory(await createMutedJob(), parts, [])).toMatchObject({
    databases: [{ name: 'data/app', tables: [{ rows: 1 }] }],
    folders: new Map([['data', 1]]),
    gaps: []
  })
  expect(readdirSync(folder)).toEqual(['upload'])
})

it.for([
  ['no progress', '', 1],
  ['process failed', 'missing', 60_000]
] as const)('has no verdict, and throws no error: %s', needs('bubblewrap'), async ([cause, path, limitMs]) => {
  const parts = [{ name: 'data', folder: join(createTree(), path) }]
  const { gaps } = await takeFileInventory(await createMutedJob(), parts, [], limitMs)
  expect(gaps).toMatchObject([{ name: 'data', kind: 'undecided', cause: expect.stringContaining(cause) }])
})
