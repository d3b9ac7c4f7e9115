// Rights are part of a state (R26).

import { execFileSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { imageTreePath } from '@instar/formats'
import { dataPaths } from '@instar/disk'
import { removeAttributeSync } from '@napi-rs/xattr'
import { describe, expect, it } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { listAcls, loadExtendedAttributes, setExtendedAttributes } from '../../src/files/attributes.js'
import { snapshotPathOf } from '../../src/files/directories.js'
import { populateVolumeFromImage } from '../../src/files/image-files.js'
import { recordAndResetFileOwners, restoreRecordedFileOwners, shiftOwnerIds } from '../../src/files/owners.js'
import { createTemporaryFolder, shell } from './folders.js'
import { initialFilesScript, SnapshotFixture } from './states.js'

/** The owner, one user and one group have rights. The folder's own group has none. */
function aclFor(id: number): string {
  const named = Buffer.from(Uint32Array.of(id).buffer).toString('hex')
  return `0200000001000700ffffffff02000500${named}04000000ffffffff08000500${named}10000500ffffffff20000000ffffffff`
}
const aclsFor = (id: number) => ['default', 'access'].map(kind => [`system.posix_acl_${kind}`, aclFor(id)] as const)
const admit = (folder: string, id: number) => setExtendedAttributes(Buffer.from(folder), aclsFor(id))
const look = (folder: string) => [shell(folder, 'stat -c %u:%g:%a .'), ...loadExtendedAttributes(Buffer.from(folder))]

describe.each([
  ['moves all entries', 'mkdir a', tmpdir()],
  ['moves all entries between disks', 'mkdir a', '/dev/shm'],
  ['swaps the differences', initialFilesScript, tmpdir()],
  ['swaps the differences between disks', initialFilesScript, '/dev/shm']
])('a rollback that %s', needs('Linux', 'ext4, XFS or Btrfs'), (_, script, parent) => {
  it('restores the mode and the ACLs of a bound folder (R26)', async () => {
    const data = createTemporaryFolder(parent)
    const states = await SnapshotFixture.create(createTemporaryFolder(tmpdir()), script, data)
    const closed = look(data)
    admit(data, 1234)
    const shared = look(data)
    await states.release()
    admit(data, 5678)
    states.run('chmod 755 .')
    await states.enter('s3')
    expect(look(data)).toEqual(shared)
    await states.enter('s2')
    expect(look(data)).toEqual(closed)
    await states.enter('s3')
    expect(look(data)).toEqual(shared)
  })

  it('leaves those ACLs alone if the snapshot is one of Instar 0.4.0', async () => {
    const data = createTemporaryFolder(parent)
    const states = await SnapshotFixture.create(createTemporaryFolder(tmpdir()), script, data)
    admit(data, 1234)
    await states.release()
    const [before, snapshot] = [look(data), snapshotPathOf(states.state, 's3')]
    for (const name of loadExtendedAttributes(Buffer.from(snapshot)).keys()) removeAttributeSync(snapshot, name)
    await states.enter('s3')
    expect(look(data)).toEqual(before)
  })
})

it("an image does not change the operator's mode of an empty bound folder (R26)", needs('root'), async () => {
  const [bundle, folder] = [createTemporaryFolder(tmpdir()), createTemporaryFolder(tmpdir())]
  shell(bundle, `echo [] | install -D /dev/stdin files/${imageTreePath}`)
  const volume = {
    folder,
    directory: bundle,
    image: join(bundle, 'root'),
    path: '/db',
    user: undefined,
    isReadOnly: false,
    fills: false
  }
  await populateVolumeFromImage({ ...volume, isBound: true })
  expect(statSync(folder).mode & 0o777).toBe(0o700)
  await populateVolumeFromImage({ ...volume, isBound: false })
  expect(statSync(folder).mode & 0o777).toBe(0o755)
})

it('the ids in ACLs shift with the owners, and only once (R26)', needs('Linux', 'root'), async () => {
  const [folder, ids] = [createTemporaryFolder(tmpdir()), { own: 1000, first: 200_000 }]
  admit(folder, 33)
  for (const way of ['in', 'in', 'out'] as const) {
    await shiftOwnerIds([folder], way, [ids, ids])
    expect(listAcls(Buffer.from(folder))).toEqual(aclsFor(way === 'in' ? 200_032 : 33))
  }
})

it('a backup restores ACLs with the ids that the containers have seen (R26)', needs('Linux', 'root'), async () => {
  const paths = dataPaths(createTemporaryFolder(tmpdir()))
  const folder = join(paths.state, 'files/s0')
  shell(paths.root, `mkdir -p ${folder}`)
  admit(folder, 33)
  await recordAndResetFileOwners(paths)
  admit(folder, 200_032)
  await restoreRecordedFileOwners(paths)
  expect(listAcls(Buffer.from(folder))).toEqual(aclsFor(33))
})

it('an ordinary user keeps groups, and warns of an owner that it cannot keep (R26)', needs('Linux', 'root'), () => {
  const root = createTemporaryFolder(tmpdir())
  shell(root, 'mkdir -m 2750 data; touch data/file; chown -R 1234:50 .; chown 0 data/file; chgrp 33 data')
  const script = `const load = name => import('${import.meta.dirname}/../../dist/files/' + name + '.js')
    const files = Object.assign({}, ...(await Promise.all(['adopted', 'attributes', 'data-folder', 'foreign-owners'].map(load))))
    files.preloadXattrAddon()
    process.setgroups([50]), process.setgid(1234), process.setuid(1234)
    const [stateDirectory, { signal }] = ['${root}/state', new AbortController()]
    const warn = async () => console.log(String(await files.listFileOwnershipWarnings({ stateDirectory }, signal)))
    await files.adoptDirectory('${root}/data', stateDirectory, { version: 1, copies: false })
    await warn()
    await files.takeSnapshot(stateDirectory, { from: 'adopted.1', to: 'new' }, signal)
    await files.moveStateIntoDataFolder(stateDirectory, { space: 'adopted.1' }, signal)
    await warn()`
  const output = execFileSync(process.execPath, ['--input-type=module', '-e', script], { encoding: 'utf8' })
  expect(output).toMatch(/^A rollback or a backup cannot keep the owner.*data\/file.*\n\n$/)
  expect(shell(root, 'stat -c %g:%a data; stat -c %g data/file')).toBe('33:2750\n50\n')
})
