import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describeSnapshotCoverage } from '@instar/formats'
import { dataPaths, removeDirectory } from '@instar/disk'
import { describe, expect, it, onTestFinished } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { mountSmallDisk } from '../../../../test/fixtures/small-disk.js'
import { beginStateBackup, emptyAdoptedFolder, restoreDataFolder } from '../../src/files/state-backup.js'
import { setDataFolderOccupant } from '../../src/files/directories.js'
import { FolderVolumes } from '../../src/files/folder-volumes.js'
import { listRootVolumeNames } from '../../src/files/roots.js'
import { crashAt } from './folders.js'

const { signal } = new AbortController()
const rolled = { volumes: { media: { kind: 'folder' } } } as const
const kept = { volumes: { media: { kind: 'folder', kept: true } } } as const

function create() {
  const root = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), 'instar-volumes-')))
  onTestFinished(() => removeDirectory(root))
  const paths = dataPaths(join(root, 'peer'))
  fs.mkdirSync(join(paths.state, 'files'), { recursive: true })
  const values: Record<string, string> = {}
  const volumes = new FolderVolumes({ ...paths, keys: [join(root, 'srv/keys')] }, () => values)
  /** Starts a version on the state `v<version>`, adds its number to a file, and returns that file. */
  const run = async (version: number, program: Parameters<typeof volumes.enter>[0] = rolled): Promise<string> => {
    await volumes.enter(program, { version, space: `v${version}` }, signal)
    const file = join(volumes.mountsOf(rolled)[0]!.path, 'text')
    fs.appendFileSync(file, `${version}`)
    return fs.readFileSync(file, 'utf8')
  }
  const setAside = () => volumes.listSetAside().map(({ path }) => fs.readFileSync(join(path, 'text'), 'utf8'))
  return { root, paths, values, volumes, run, setAside }
}

it('keeps, sets aside or deletes a snapshot, as the host has done for the data folder', async () => {
  const { paths, volumes, run, setAside } = create()
  for (const version of [1, 2, 3, 4]) await run(version)
  expect(await run(3)).toBe('1233')
  for (const path of ['files/v2', 'aside/version-4.v4']) fs.mkdirSync(join(paths.state, path), { recursive: true })
  await volumes.tidy()
  expect([fs.readdirSync(join(paths.volumes, 'media/files')), setAside()]).toEqual([['v2'], ['1234']])
})

it.each([kept, {}])('never deletes the files of a volume that a release has kept or dropped (%#)', async program => {
  const { volumes, run, setAside } = create()
  for (const version of [1, 2]) await run(version)
  await run(3, program)
  await volumes.restore({ space: 'v1', keep: [] }, signal)
  await volumes.tidy()
  expect([await run(1), setAside()]).toEqual(['11', ['123']])
})

it('never copies a kept folder', async () => {
  const { paths, volumes, run } = create()
  await run(1, kept)
  expect(await volumes.beginCopy([kept])).toEqual([])
  await volumes.prepareSnapshots(kept, 'v1', signal)
  await run(2, kept)
  expect([await run(1, kept), fs.readdirSync(join(paths.volumes, 'media'))]).toEqual(['121', ['data']])
})

it('takes another folder only with the files, and can still roll back', async () => {
  const { root, paths, values, volumes, run } = create()
  for (const version of [1, 2]) await run(version)
  const folder = join(root, 'media')
  fs.mkdirSync(folder)
  const flaws = { media: 'relative', [`${folder}/x`]: 'no folder', [root]: 'overlaps', [folder]: 'move them there' }
  for (const [value, flaw] of Object.entries(flaws))
    expect(() => volumes.assertBindable({ 'folder.media': value })).toThrow(flaw)
  fs.renameSync(join(paths.volumes, 'media/data'), folder)
  values['folder.media'] = folder
  expect([await run(2), await run(1)]).toEqual(['122', '11'])
})

it('a rollback does not give a bound folder the mode of the earlier folder (R26)', async () => {
  const { root, paths, values, run } = create()
  const [inner, folder] = [join(paths.volumes, 'media/data'), join(root, 'media')]
  await run(1)
  fs.chmodSync(inner, 0o755)
  await run(2)
  fs.renameSync(inner, folder)
  fs.chmodSync(folder, 0o700)
  values['folder.media'] = folder
  expect([await run(1), fs.statSync(folder).mode & 0o777]).toEqual(['11', 0o700])
})

it('refuses a folder that contains signing keys', async () => {
  const { root, values, volumes, run } = create()
  fs.mkdirSync(join(root, 'srv/keys'), { recursive: true })
  expect(() => volumes.assertBindable({ 'folder.media': join(root, 'srv') })).toThrow('could read the keys')
  values['folder.media'] = join(root, 'srv')
  await expect(run(1)).rejects.toThrow('could read the keys')
})

it('keeps snapshots inside a mount point, and notices when that disk is full or missing', needs('root'), async () => {
  const { root, paths, values, volumes, run } = create()
  const folder = (values['folder.media'] = join(root, 'disk'))
  const disk = await mountSmallDisk(folder, 4)
  try {
    expect([await run(1), await run(2), await run(1)]).toEqual(['1', '12', '11'])
    expect(fs.readdirSync(folder)).toEqual(['.instar-snapshots', 'text'])
    expect(fs.readdirSync(join(paths.volumes, 'media'))).not.toContain('files')
    fs.writeFileSync(join(folder, 'large'), Buffer.alloc(3_000_000))
    await expect(volumes.prepareSnapshots(rolled, 'v1', signal)).rejects.toMatchObject({ code: 'DiskFull' })
  } finally {
    await disk.unmount()
  }
  await expect(run(1)).rejects.toThrow(`mount the disk at ${folder} again`)
})

it('keeps snapshots beside a folder on another disk, also after a restore', needs('Linux'), async () => {
  const { root, paths, values, run } = create()
  const disk = fs.mkdtempSync('/dev/shm/instar-volumes-')
  onTestFinished(() => removeDirectory(disk))
  fs.mkdirSync((values['folder.media'] = join(disk, 'media')))
  for (const version of [1, 2]) await run(version)
  const [directory, backup] = [join(paths.volumes, 'media'), join(root, 'backup')]
  const folder = { ...(await (await beginStateBackup(directory, backup, signal))())!, volume: 'media' }
  await run(3)
  await emptyAdoptedFolder(directory, folder, signal)
  for (const path of [directory, `${directory}.binding`]) await removeDirectory(path)
  fs.renameSync(backup, directory)
  await restoreDataFolder(directory, folder, signal)
  expect([await run(2), await run(1)]).toEqual(['122', '11'])
  expect(fs.readdirSync(join(disk, 'media.instar-snapshots'))).toHaveLength(2)
})

it('names a database as covered only if it is own', () => {
  const program = { volumes: { db: { kind: 'postgresql' } } } as const
  expect([undefined, ['db'], []].map(own => describeSnapshotCoverage(program, own))).toEqual([
    'covers the data folder and the database db (unless it is bound as shared), but NOT any other data',
    'covers the data folder and the database db, but NOT any other data',
    'covers the data folder, but NOT the shared database db or any other data'
  ])
})

it('gives a new image an empty root, and keeps the old root as long as its state', async () => {
  const { paths, volumes, setAside } = create()
  const run = async (version: number, digest: string): Promise<void> => {
    fs.mkdirSync(join(paths.state, `files/v${version}`))
    await volumes.enter({ image: { digest } }, { version, space: `v${version}` }, signal)
    const [name = ''] = listRootVolumeNames({ image: { digest } })
    fs.appendFileSync(join(volumes.directoryOf(name), 'data/text'), `${version}`)
    await volumes.tidy()
  }
  for (const [i, digest] of ['a', 'b', 'b', 'c'].entries()) await run(i + 1, digest)
  expect((await volumes.describeLeftoverFiles()).map(each => /written (\d)/.exec(each)?.[1]).sort()).toEqual(['1', '2'])
  for (const space of ['v1', 'v2', 'v3']) fs.rmdirSync(join(paths.state, 'files', space))
  fs.mkdirSync(join(paths.state, 'aside/version-3.v3'), { recursive: true })
  await volumes.tidy()
  expect([await volumes.describeLeftoverFiles(), setAside(), fs.readdirSync(paths.volumes).length]).toEqual([
    [],
    ['23'],
    2
  ])
})

it('keeps only the last unused root if upgrades keep their state', async () => {
  const { paths, volumes } = create()
  await setDataFolderOccupant(paths.state, { phase: 'at', space: 'same' })
  const programs = ['a', 'b', 'c'].map(digest => ({ image: { digest } }))
  for (const [version, program] of programs.entries()) {
    await volumes.enter(program, { version, space: 'same' }, signal)
    const work = join(volumes.directoryOf(listRootVolumeNames(program)[0]!), 'work')
    fs.mkdirSync(work)
    fs.utimesSync(work, version + 1, version + 1)
  }
  await volumes.tidy()
  expect(volumes.roots().sort()).toEqual(programs.slice(1).flatMap(listRootVolumeNames).sort())
})

describe('a volume that a restored version lacks (R26)', () => {
  /** Version 3 adds the volume, which has a file already. The state of each version has its number. */
  async function upgraded() {
    const created = create()
    const { paths, volumes } = created
    const file = join(paths.volumes, 'media/data/text')
    const enter = async (version: number, program: Parameters<typeof volumes.enter>[0] = {}) => {
      fs.mkdirSync(join(paths.state, `files/${version}`), { recursive: true })
      await volumes.enter(program, { version, space: `${version}` }, signal)
      return fs.existsSync(file) ? fs.readFileSync(file, 'utf8') : undefined
    }
    await enter(1)
    await enter(2, rolled)
    fs.writeFileSync(file, 'before')
    await enter(3, rolled)
    fs.writeFileSync(file, 'step')
    return { ...created, enter }
  }

  it.each([rolled, {}])('returns to its files from before its first use (%#)', async last => {
    const { enter } = await upgraded()
    await enter(4, last)
    expect([await enter(1), await enter(5), await enter(6, rolled)]).toEqual(['before', 'before', 'before'])
  })

  it('does so after a crash at any step, and a second restore undoes that', async () => {
    for (let step = 1, hasCrashed = true; hasCrashed; step++) {
      const { enter } = await upgraded()
      hasCrashed = await crashAt(step, () => enter(1).then(() => undefined))
      expect([await enter(1), await enter(3, rolled)], `step ${step}`).toEqual(['before', 'step'])
    }
  })

  it('keeps those files as long as an older state exists', async () => {
    const { paths, volumes, enter } = await upgraded()
    fs.rmdirSync(join(paths.state, 'files/2'))
    await volumes.tidy(new Set(['1', '3']))
    expect([await enter(1), await enter(5), await enter(1), await enter(3, rolled)]).toEqual([
      'before',
      'before',
      'before',
      'step'
    ])
    await volumes.tidy(new Set(['3']))
    expect(fs.readdirSync(join(paths.volumes, 'media/files'))).toEqual([])
  })

  it.each([rolled, {}])('is set aside after the restore of a backup (%#)', async last => {
    const { paths, volumes, enter, setAside } = await upgraded()
    await enter(4, last)
    for (const space of ['2', '3', '4']) fs.rmdirSync(join(paths.state, 'files', space))
    await volumes.detachAll(4, { version: 1, space: '1' })
    await enter(1)
    await volumes.tidy(new Set(['1']))
    expect([await enter(1), await enter(5, rolled), setAside()]).toEqual([undefined, undefined, ['step']])
  })

  describe.each(['an old state', 'a backup'])('stays as it is with %s', source => {
    it.each(['the operator', 'the newest version', 'the restored version'])('if %s keeps it', async keeper => {
      const { values, volumes, enter } = await upgraded()
      if (keeper === 'the operator') values['kept.media'] = 'yes'
      if (keeper === 'the newest version') await enter(4, kept)
      if (source === 'a backup') await volumes.detachAll(4, { version: 1, space: '1' })
      expect(await enter(1, keeper === 'the restored version' ? kept : {})).toBe('step')
    })
  })
})

it('sets aside the root of a release that has failed beside the running one (R24)', async () => {
  const { volumes, setAside } = create()
  const program = { image: { digest: 'a' } }
  for (const space of ['1', 'beside.2.ab']) await volumes.enter(program, { version: 2, space }, signal)
  fs.writeFileSync(join(volumes.directoryOf(listRootVolumeNames(program)[0]!), 'data/text'), 'moved in')
  await volumes.restore({ space: '1', keep: ['1'] }, signal)
  await volumes.tidy()
  expect(setAside()).toEqual(['moved in'])
})
