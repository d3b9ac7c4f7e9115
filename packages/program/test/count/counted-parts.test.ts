import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { ProgramPlan } from '@instar/formats'
import { dataPaths } from '@instar/disk'
import { expect, it } from 'vitest'
import { findAbandonedDatabases, hasData, listFoldersToCount } from '../../src/count/counted-parts.js'
import { FolderVolumes } from '../../src/files/folder-volumes.js'
import { listRootVolumeNames } from '../../src/files/roots.js'
import { createTree, minimalImage, minimalProgram } from '../jobs.js'

type Files = Record<string, string>

const sqlite = (filler = ' '): string => 'SQLite format 3\0'.padEnd(512, filler)
const old: ProgramPlan = { ...minimalProgram, image: minimalImage }
const replaced = { ...old, bundle: 'other' }

function write(folder: string, files: Files): string {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, path)), { recursive: true })
    writeFileSync(join(folder, path), text)
  }
  return folder
}

function createUpgrade(next: ProgramPlan, written: Files = {}) {
  const paths = dataPaths(createTree('state'))
  const volumes = new FolderVolumes(paths, () => ({}))
  write(join(volumes.copyDirectoryOf(listRootVolumeNames(old)[0]!), 'data'), written)
  const shipped = write(createTree(), { 'app/seed': sqlite() })
  return { old, next, volumes, stateDirectory: paths.state, folderOf: () => Promise.resolve(shipped) }
}

it.for<[string, Files, string?]>([
  ['by its header', { 'app/notes': sqlite() }, 'main:/app/notes'],
  ['by its name', { 'app/bolt.db': 'x' }, 'main:/app/bolt.db'],
  ['below /etc', { 'etc/app/app.db': sqlite() }, 'main:/etc/app/app.db'],
  ['that the image has shipped', { 'app/seed': sqlite('x') }, 'main:/app/seed'],
  ['with changes only in its log', { 'app/seed': sqlite(), 'app/seed-wal': 'x' }, 'main:/app/seed'],
  ['unless it is unchanged', { 'app/seed': sqlite() }],
  ['unless it is transient', { 'var/cache/man/x.db': 'x', 'app/sessions.db': sqlite() }],
  ['unless the system owns it', { 'etc/postfix/virtual.db': 'x', 'var/lib/rpm/rpmdb.sqlite': sqlite() }]
])('finds an abandoned database %s', async ([, files, name]) => {
  expect(await findAbandonedDatabases(createUpgrade(replaced, files))).toMatchObject(
    name === undefined ? [] : [{ check: 'database', subject: name }]
  )
})

it('keeps a database with its image, unless a new mount hides it', async () => {
  const find = (next: ProgramPlan) => findAbandonedDatabases(createUpgrade(next, { 'app/notes': sqlite() }))
  expect(await find(old)).toEqual([])
  expect(await find({ ...old, image: { ...minimalImage, mounts: { '/app': { volume: 'data' } } } })).toHaveLength(1)
})

it('counts a dropped volume only before the migration, and reports a kept one as a gap', async () => {
  const volumes = { media: { kind: 'folder' }, films: { kind: 'folder', kept: true } } as const
  const upgrade = { ...createUpgrade(minimalProgram), old: { ...minimalProgram, volumes } }
  mkdirSync(upgrade.volumes.copyDirectoryOf('media'), { recursive: true })
  expect([await listFoldersToCount(upgrade, 'before'), await listFoldersToCount(upgrade, 'after')]).toMatchObject([
    { parts: [{ name: 'data' }, { name: 'media' }], gaps: [{ name: 'films' }] },
    { parts: [{ name: 'data' }], gaps: [] }
  ])
})

it('counts a folder with a single small file, but no empty folder', async () => {
  const answers = [{}, { a: 'x' }].map(files => hasData({ name: 'data', folder: write(createTree(), files) }))
  expect(await Promise.all(answers)).toEqual([false, true])
})
