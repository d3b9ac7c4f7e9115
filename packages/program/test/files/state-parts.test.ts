import { existsSync, mkdirSync, mkdtempSync, readFileSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { dataPaths } from '@instar/disk'
import { expect, it, onTestFinished } from 'vitest'
import { moveStateIntoDataFolder, takeSnapshot } from '../../src/files/data-folder.js'
import { FolderVolumes } from '../../src/files/folder-volumes.js'
import { beginStateBackup } from '../../src/files/state-backup.js'
import { assertStateComplete, measureStateSizes, recordStateParts } from '../../src/files/state-parts.js'

const { signal } = new AbortController()
const program = { volumes: { book: { kind: 'folder' }, media: { kind: 'folder', kept: true } } } as const

/** Creates the folders of a program that has left its state `old` for `new`. The old state has two snapshots and a dump. */
async function upgraded() {
  const root = realpathSync(mkdtempSync(join(tmpdir(), 'instar-parts-')))
  onTestFinished(() => rmSync(root, { recursive: true }))
  const [paths, path] = [dataPaths(root), (name: string) => join(root, name)]
  const write = (name: string, text = 'old'): void => {
    mkdirSync(dirname(path(name)), { recursive: true })
    writeFileSync(path(name), text)
  }
  const volumes = new FolderVolumes(paths, () => ({}))
  write('state/files/old/file')
  await moveStateIntoDataFolder(paths.state, { space: 'old' }, signal)
  await volumes.enter(program, { version: 1, space: 'old' }, signal)
  for (const name of ['volumes/book/data/file', 'volumes/media/data/file', 'databases/saved/old/db']) write(name)
  await takeSnapshot(paths.state, { from: 'old', to: 'new' }, signal)
  await volumes.enter(program, { version: 2, space: 'new' }, signal)
  await recordStateParts(paths, 'old')
  const remove = (name: string) => rmSync(path(name), { recursive: true })
  return { paths, path, volumes, write, remove, verify: () => assertStateComplete(paths, 'old') }
}

it.each([
  ['state/files/old', 'the data folder'],
  ['state/files/old/file', 'the data folder'],
  ['volumes/book', 'the folder book'],
  ['volumes/book/files/old', 'the folder book'],
  ['volumes/book/files/old/file', 'the folder book'],
  ['databases/saved/old', 'the database db'],
  ['databases/saved/old/db', 'the database db']
])('refuses a state without %s, also after a restart of the program', async (name, part) => {
  const { paths, remove, verify } = await upgraded()
  verify()
  remove(name)
  await recordStateParts(paths)
  expect(verify).toThrow(`the snapshot of ${part} is missing or incomplete: put it back at`)
})

it('refuses a dump that was cut short, until the operator deletes the list', async () => {
  const { path, write, remove, verify } = await upgraded()
  write('databases/saved/old/db', 'o')
  expect(verify).toThrow(`delete ${path('state/parts/old')}.`)
  remove('state/parts/old')
  verify()
})

it('needs only the data folder of a state without a list, and lists its parts at the next start', async () => {
  const { paths, remove, verify } = await upgraded()
  remove('state/parts')
  verify()
  await recordStateParts(paths)
  remove('volumes/book/files/old')
  expect(verify).toThrow('the folder book')
  for (const name of ['state/parts', 'state/files/old']) remove(name)
  expect(verify).toThrow('the data folder')
})

it('keeps the other snapshots while that of the data folder is missing', async () => {
  const { path, volumes, remove } = await upgraded()
  remove('state/files/old')
  await volumes.tidy()
  expect(existsSync(path('volumes/book/files/old/file'))).toBe(true)
})

it('lets an interrupted rollback continue', async () => {
  const { paths, volumes, remove, verify } = await upgraded()
  await moveStateIntoDataFolder(paths.state, { space: 'old' }, signal)
  verify()
  await volumes.restore({ space: 'old' }, signal)
  remove('databases/saved/old')
  verify()
})

it('puts the lists into a backup', async () => {
  const { paths, path } = await upgraded()
  await beginStateBackup(paths.state, path('backup'), signal)
  expect(existsSync(path('backup/parts/old'))).toBe(true)
})

it('counts the data folder, the volumes and the dumps in the size of a state, but no kept folder (R26)', async () => {
  const { paths, volumes } = await upgraded()
  expect(await measureStateSizes([paths.state, ...volumes.directories()], paths.databases, ['old'])).toEqual([9])
  expect(volumes.partsInUse()).toEqual([join(paths.volumes, 'book')])
})

it.each(['lost+found', '.instar-peer', '.instar-snapshots'])(
  'rolls back and backs up an upload named %s (R26)',
  async name => {
    const { paths, path, write } = await upgraded()
    write(`state/data/${name}`, 'upload')
    await takeSnapshot(paths.state, { from: 'new', to: 'next' }, signal)
    write(`state/data/${name}`, 'damaged')
    await moveStateIntoDataFolder(paths.state, { space: 'new' }, signal)
    await beginStateBackup(paths.state, path('backup'), signal)
    expect(readFileSync(path(`backup/data/${name}`), 'utf8')).toBe('upload')
  }
)
