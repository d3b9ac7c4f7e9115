import { mkdir, mkdtemp, open as openFile, readFile, rm, symlink, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { HostPlan } from '@instar/formats'
import { dataFolderOf } from '@instar/driver/files'
import { beforeEach, describe, expect, it } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { adoptDirectory } from '../../src/files/adopted.js'
import { StateRecord } from '../../src/switch/state-record.js'

const { signal } = new AbortController()
let directory: string
beforeEach(async () => {
  directory = await mkdtemp(join(tmpdir(), 'instar-adopted-'))
  return () => rm(directory, { recursive: true, force: true })
})

describe('adopting a folder', () => {
  const plan = { className: 'Echo', object: { version: 1, revision: 1, chainId: '' } } as HostPlan
  const open = async () =>
    (await StateRecord.open({ stateDirectory: join(directory, 'state-1'), network: '', plan, signal })).close()
  const read = () => readFile(join(dataFolderOf(join(directory, 'state-1')), 'link'), 'utf8')
  const existing = (name = '') => join(directory, 'existing', name)
  const adopt = (version = 1, source = existing()) =>
    adoptDirectory(source, join(directory, 'state-1'), { version, copies: true })
  beforeEach(async () => {
    await mkdir(existing())
    await writeFile(existing('data'), 'adopted')
    await symlink('data', existing('link'))
  })

  it('gives the files only to the version that wrote them, and never replaces a state', async () => {
    await adopt(2)
    await expect(open()).rejects.toThrow('they have version 2, but this peer begins with version 1')
    await adopt(1)
    await open()
    expect(await read()).toBe('adopted')
    await expect(adopt()).rejects.toThrow('has a state already')
  })

  it('does not copy data that names its own path, even across two chunks of a binary file', async () => {
    await writeFile(existing('settings'), '\0'.repeat(65_530) + existing('repositories'))
    await expect(adopt()).rejects.toThrow(/settings contains the folder's path.*leave out --copy/)
  })

  it('uses a folder in place, unless a process or another peer uses it', needs('Linux'), async () => {
    const inPlace = (state: string) => adoptDirectory(existing(), join(directory, state), { version: 1, copies: false })
    const file = await openFile(existing('data'))
    await expect(inPlace('state-1').finally(() => file.close())).rejects.toThrow('stop the service first')
    await inPlace('state-1')
    await inPlace('state-1')
    await expect(inPlace('other')).rejects.toThrow('state-1 uses it')
    await writeFile(existing('data'), 'changed')
    await open()
    expect(await read()).toBe('changed')
  })

  it('refuses a missing folder, a file, a folder that contains the peer, and a link that points outside the folder', async () => {
    await expect(adopt(1, existing('missing'))).rejects.toThrow('does not exist')
    await expect(adopt(1, existing('data'))).rejects.toThrow('it is a file')
    await expect(adopt(1, directory)).rejects.toThrow('contains the peer')
    await symlink('../elsewhere', existing('wal'))
    await expect(adopt()).rejects.toThrow('the link wal would point out of the copy')
  })
})
