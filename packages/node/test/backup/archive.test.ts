import { randomBytes } from 'node:crypto'
import { link, mkdir, mkdtemp, readdir, readFile, readlink, stat, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { gunzipSync, gzipSync } from 'node:zlib'
import { removeDirectory } from '@instar/disk'
import { PeerDatabase } from '@instar/network/store'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { packBackupArchive, unpackBackupArchive } from '../../src/backup/archive.js'
import { writeBackup } from '../../src/backup/backup-file.js'

let root: string
const { signal } = new AbortController()
const at = (path: string) => join(root, path)
const oddName = (folder: string) => Buffer.concat([Buffer.from(at(`${folder}/`)), Buffer.of(0xff, 0xfe)])
const large = Buffer.concat([randomBytes(100_000), Buffer.alloc(200_000)])

beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), 'instar-archive-'))
  for (const name of ['from/in', 'from/empty', 'to']) await mkdir(at(name), { recursive: true })
  await writeFile(at('from/in/text'), 'some words', { mode: 0o500 })
  await writeFile(at('from/large'), large)
  await writeFile(oddName('from'), '')
  await link(at('from/large'), at('from/twin'))
  await symlink(root, at('from/up'))
  await packBackupArchive(at('from'), at('file'), { signal })
})
afterEach(() => removeDirectory(root))

it('keeps contents, modes, links and odd names in a private file', async () => {
  expect((await stat(at('file'))).mode & 0o777).toBe(0o600)
  await unpackBackupArchive(at('file'), at('to'))
  expect(await readdir(at('to'), 'latin1')).toEqual(await readdir(at('from'), 'latin1'))
  expect(large.equals(await readFile(at('to/large')))).toBe(true)
  expect((await stat(at('to/twin'))).nlink).toBe(2)
  expect((await stat(at('to/in/text'))).mode & 0o777).toBe(0o500)
  expect(await readlink(at('to/up'))).toBe(root)
})

const repacked = (change: (tar: string) => string) => (bytes: Buffer) =>
  gzipSync(Buffer.from(change(gunzipSync(bytes).toString('latin1')), 'latin1'))

it.each<[string, (bytes: Buffer) => Buffer]>([
  ['is empty', () => Buffer.alloc(0)],
  ['lacks its second half', bytes => bytes.subarray(0, bytes.length / 2)],
  ['lacks its last byte', bytes => bytes.subarray(0, -1)],
  ['has changed bytes', bytes => bytes.fill(7, 50_000, 50_010)],
  ['was packed again with other content', repacked(tar => tar.replace('some words', 'more words'))],
  ['was packed again without its end', repacked(tar => tar.slice(0, tar.lastIndexOf('SHA256')))],
  ['writes into the parent folder', repacked(tar => tar.replace('"in/text"', '"../text"'))],
  ['writes through a link', repacked(tar => tar.replace('"in/text"', '"up/text"'))]
])('refuses a file that %s', async (_, change) => {
  await writeFile(at('file'), change(await readFile(at('file'))))
  await expect(unpackBackupArchive(at('file'), at('to'))).rejects.toMatchObject({ code: 'BadInput' })
  expect(await readdir(root)).toEqual(['file', 'from', 'to'])
})

it('keeps the last backup if the next one is interrupted or fails', async () => {
  const before = await readFile(at('file'))
  await expect(packBackupArchive(at('from'), at('file'), { signal: AbortSignal.abort() })).rejects.toThrow('abort')
  await expect(packBackupArchive(at('missing'), at('file'), { signal })).rejects.toThrow('ENOENT')
  expect(before.equals(await readFile(at('file')))).toBe(true)
})

it('leaves one whole file if two backups overlap', async () => {
  await Promise.all(['from', 'from/in'].map(name => packBackupArchive(at(name), at('file'), { signal })))
  await expect(unpackBackupArchive(at('file'), at('to'))).resolves.toBeUndefined()
})

it('keeps the last backup if the store of the peer is damaged', async () => {
  const before = await readFile(at('file'))
  const store = await PeerDatabase.open(at('to/store'))
  for (const key of ['first', 'second']) await store.writeValue(key, large)
  await store.close()
  const log = at('to/store/000003.log')
  await writeFile(log, (await readFile(log)).fill(7, 100, 110))
  await expect(writeBackup(at('to'), at('file'), { signal })).rejects.toThrow('is no copy for a backup')
  await writeFile(at('to/backup.json'), '{}')
  await expect(writeBackup(at('to'), at('file'), { signal })).rejects.toThrow('is damaged')
  expect(before.equals(await readFile(at('file')))).toBe(true)
})
