import { readdirSync, readlinkSync } from 'node:fs'
import { mkdtemp, realpath, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { keepDatabaseFilesOpen } from '../../src/level.js'

function openIn(directory: string): string[] {
  const paths = readdirSync('/proc/self/fd').map(fd => {
    try {
      return readlinkSync(`/proc/self/fd/${fd}`)
    } catch {
      // The file was closed in the meantime.
      return ''
    }
  })
  return paths.flatMap(path => (path.startsWith(`${directory}/`) ? basename(path) : [])).sort()
}

it('holds tables and logs until they are deleted or the work ends', async () => {
  const location = await realpath(await mkdtemp(join(tmpdir(), 'instar-hold-')))
  onTestFinished(() => rm(location, { recursive: true }))
  for (const name of ['000004.ldb', '000005.log', 'LOCK', 'MANIFEST-000002']) await writeFile(join(location, name), '')
  const done = new AbortController()
  const holding = keepDatabaseFilesOpen({ location }, done.signal)
  await expect.poll(() => openIn(location), { timeout: 10_000 }).toEqual(['000004.ldb', '000005.log'])
  await rm(join(location, '000004.ldb'))
  await writeFile(join(location, '000006.ldb'), '')
  await expect.poll(() => openIn(location), { timeout: 10_000 }).toEqual(['000005.log', '000006.ldb'])
  done.abort()
  await holding
  expect(openIn(location)).toEqual([])
})
