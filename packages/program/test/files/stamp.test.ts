import { mkdir, mkdtemp, rename, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import {
  assertNotOverwrittenByOlderCopy,
  claimFileName,
  findDataFolderProblem,
  writeFolderClaim,
  writeStamp
} from '@instar/driver/files'
import { beforeEach, expect, it } from 'vitest'
import { adoptDirectory } from '../../src/files/adopted.js'

let state: string
let data: string
beforeEach(async () => {
  const root = await mkdtemp(join(tmpdir(), 'instar-'))
  state = join(root, 'state')
  data = join(root, 'data')
  await mkdir(data)
  await adoptDirectory(data, state, { version: 1, copies: false })
  await writeStamp(state, 'running')
  return () => rm(root, { recursive: true })
})

it('accepts a stamp that a crash has interrupted, and no other difference', async () => {
  await rename(join(state, 'stamp/1'), join(state, 'stamp/0'))
  expect(() => assertNotOverwrittenByOlderCopy(state)).not.toThrow()
  const found = []
  for (const count of [0, 1, 2, 3]) {
    await writeFolderClaim(data, state, count)
    found.push(findDataFolderProblem(state)?.match(/ is (\w+)/)?.[1])
  }
  expect(found).toEqual(['older', undefined, undefined, 'newer'])
})

it('accepts an emptied folder only if the service may have emptied it', async () => {
  await rm(join(data, claimFileName))
  expect(findDataFolderProblem(state)).toBeUndefined()
  await writeStamp(state, 'stopped')
  await rm(join(data, claimFileName))
  expect(findDataFolderProblem(state)).toContain('is empty')
})

it('refuses a mount point that contains stray files', async () => {
  await rename(data, `${data}.away`)
  await mkdir(data)
  await writeFile(join(data, 'stray'), '')
  expect(findDataFolderProblem(state)).toContain('not the one that this peer has used')
})
