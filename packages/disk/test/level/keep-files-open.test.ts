import { fstatSync, readdirSync, statSync, writeFileSync, type Stats } from 'node:fs'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { keepDatabaseFilesOpen } from '../../src/level.js'
import { createTemporaryFolder } from '../../src/real-paths.js'

/** Whether this process has a file open, even a deleted one. Both Linux and macOS list the file descriptors in /dev/fd. */
function isOpen({ dev, ino }: Stats): boolean {
  return readdirSync('/dev/fd').some(descriptor => {
    try {
      const open = fstatSync(Number(descriptor))
      return open.dev === dev && open.ino === ino
    } catch {
      // The file was closed in the meantime.
      return false
    }
  })
}

it('holds tables and logs until they are deleted or the work ends', async () => {
  const location = createTemporaryFolder('instar-hold-')
  onTestFinished(() => rm(location, { recursive: true }))
  const files = new Map<string, Stats>()
  const create = (name: string): void => {
    writeFileSync(join(location, name), '')
    files.set(name, statSync(join(location, name)))
  }
  const listOpen = () => [...files].flatMap(([name, file]) => (isOpen(file) ? name : []))
  for (const name of ['000004.ldb', '000005.log', 'LOCK', 'MANIFEST-000002']) create(name)
  const done = new AbortController()
  const holding = keepDatabaseFilesOpen({ location }, done.signal)
  await expect.poll(listOpen).toEqual(['000004.ldb', '000005.log'])
  create('000006.ldb')
  await rm(join(location, '000004.ldb'))
  await expect.poll(listOpen).toEqual(['000005.log', '000006.ldb'])
  done.abort()
  await holding
  expect(listOpen()).toEqual([])
})
