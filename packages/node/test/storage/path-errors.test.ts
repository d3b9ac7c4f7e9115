import { chown, mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir, userInfo } from 'node:os'
import { join } from 'node:path'
import { omitUndefined } from '@instar/formats'
import { toDiskError, toPathError } from '@instar/disk'
import { openDataDirectory } from '@instar/network/store'
import { afterEach, beforeEach, expect, test } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'

let root: string
beforeEach(async () => {
  root = await mkdtemp(join(tmpdir(), 'instar-paths-'))
})
afterEach(() => rm(root, { recursive: true, force: true }))

const failed = (code: string, syscall: string, path?: string) =>
  Object.assign(new Error(`${code}: it failed, ${syscall}`), { code, syscall, ...omitUndefined({ path }) })

test('names the owner of a path that this user may not use, or of the directory above it', needs('root'), async () => {
  await mkdir(join(root, 'peer'))
  await chown(join(root, 'peer'), 65534, 65534)
  const error = toPathError(root, failed('EACCES', 'open', join(root, 'peer', 'control.auth')))
  expect(error).toMatchObject({
    code: 'AccessDenied',
    message: `The user root may not use ${root}/peer, which belongs to nobody: run the command as nobody, or change the owner.`
  })
})

test('asks to check the mode if the user owns the path', () => {
  const { username } = userInfo()
  expect(toPathError(root, failed('EACCES', 'open'))?.message).toBe(
    `The user ${username} may not use ${root}: look at its mode, and at the modes of the directories above it.`
  )
})

test.each([
  [failed('EROFS', 'open'), 'AccessDenied', 'its file system is read-only'],
  [failed('EBUSY', 'rename'), 'AccessDenied', 'it is a mount point'],
  // An error of LevelDB, which has no error code.
  [new Error('Database is not open', { cause: new Error('IO error: LOCK: Permission denied') }), 'AccessDenied', 'may'],
  [failed('ENOSPC', 'write'), 'DiskFull', 'Free some space'],
  [failed('EIO', 'read'), 'DataDirectoryDamaged', 'could not be read or written']
])('reports %s with a one-sentence error', (thrown, code, part) => {
  const { message, ...error } = toDiskError(root, thrown)
  expect(error).toMatchObject({ code, detail: { path: root } })
  expect(message).toContain(part)
  expect(message).toMatch(/^[^\n]+\.$/)
})

test('names a file that exists where the data directory should be', async () => {
  const file = join(root, 'file')
  await writeFile(file, '')
  for (const path of [file, join(file, 'below')])
    await expect(openDataDirectory(path)).rejects.toMatchObject({
      code: 'BadInput',
      message: `${file} is a file, and a directory is needed there.`
    })
})

test.for(['identityKey', 'config'] as const)(
  'refuses to run as root if another user owns the file %s',
  needs('root'),
  async file => {
    const made = await openDataDirectory(root)
    await made.close()
    await writeFile(made.paths.config, '{}')
    await chown(made.paths[file], 65534, 65534)
    await expect(openDataDirectory(root)).rejects.toMatchObject({
      code: 'AccessDenied',
      message: expect.stringContaining('belongs to nobody') as string
    })
  }
)
