// Snapshots that share files. Each test compares all states with listings of the data at the time when each state was left.

import { existsSync, openSync, statSync, writeSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { dataFolderOf } from '@instar/driver/files'
import { describe, expect, it, onTestFinished } from 'vitest'
import { createSeededRandom, seed } from '../../../../test/draw.js'
import { needs } from '../../../../test/fixtures/needs.js'
import { budget } from '../../../../test/property-budget.js'
import { mountSmallDisk } from '../../../../test/fixtures/small-disk.js'
import * as folder from '../../src/files/data-folder.js'
import { deduplicateSetAsideFiles } from '../../src/files/deduplicate-aside.js'
import { snapshotPathOf } from '../../src/files/directories.js'
import { setFilesAside } from '../../src/files/aside.js'
import {
  cacheSnapshotFingerprints,
  deleteUnreferencedSnapshots,
  maybeDeleteSnapshotBase
} from '../../src/files/snapshot-base.js'
import { advanceClockOneMinute, createTemporaryFolder, listFolderTree, shell } from './folders.js'
import { initialFilesScript, listNoOpenFiles, SnapshotFixture, trialChangesScript } from './states.js'

const { signal } = new AbortController()

const paths = [
  'one',
  'two',
  'a',
  'b',
  'a/x',
  'a/y',
  'b/x',
  'b/twin',
  'a/deep',
  'a/deep/z',
  'locked/x',
  '$(printf "\\377")'
]
const changes = [
  'echo $n >> $p',
  'printf $n | dd of=$p conv=notrunc; touch -d 2020-01-01 $p',
  'rm -rf $p',
  'mkdir -p $p',
  'ln -f $p $q',
  'ln -sfn $n $p',
  'mv -T $p t && mv -T $q $p; mv -T t $q',
  'cp -a $p t && mv -T t $p',
  'chmod 7$((n % 8))0 $p',
  'chown -h $n $p',
  'truncate -s 2M $p'
]

// /dev/shm is another file system than that of the snapshots, and its times prove nothing.
describe.each(budget([tmpdir()], [tmpdir(), '/dev/shm'].filter(existsSync)))(
  'with data in %s',
  needs('Linux'),
  parent => {
    const create = () =>
      SnapshotFixture.create(createTemporaryFolder(tmpdir()), initialFilesScript, createTemporaryFolder(parent))

    it('snapshots share unchanged files, which count once and never change', async () => {
      const states = await create()
      states.run(trialChangesScript)
      await states.release()
      const names = (path: string) => statSync(join(snapshotPathOf(states.state, 's3'), path)).nlink
      expect(['one', 'two', 'b/twin'].map(names)).toEqual([1, 4, 2])
      expect((await folder.measureSnapshotSizes(states.state, ['s2', 's1']))[1]).toBe(0)
      await states.checkAll()
    })

    it('the newest snapshot stays as the base, until there is a newer one', needs('root'), async () => {
      const disk = createTemporaryFolder(tmpdir())
      const mounted = await mountSmallDisk(disk, 8)
      onTestFinished(() => mounted.unmount())
      const states = await SnapshotFixture.create(disk, initialFilesScript, createTemporaryFolder(parent))
      await deleteUnreferencedSnapshots(states.state, new Set(), signal)
      await states.release()
      expect(statSync(join(states.state, 'base/two')).nlink).toBe(2)
      await maybeDeleteSnapshotBase(states.state)
      expect(existsSync(join(states.state, 'base'))).toBe(false)
    })

    it(`random changes, releases, rollbacks and cleanups keep every state (seed ${seed})`, async () => {
      // With it, the peer relies on all marks. Each change takes longer than a tick of the clock.
      advanceClockOneMinute()
      for (let run = 0; run < Number(process.env['INSTAR_SNAPSHOT_RUNS'] ?? 3); run++) {
        const [states, random] = [await create(), createSeededRandom(`${parent} ${run}`)]
        const pick = <T>(list: readonly T[]): T => list[Math.floor(random() * list.length)]!
        const change = () =>
          states.run(
            `set +e; exec 2>&-; n=${pick([1, 2, 3])} p=${pick(paths)} q=${pick(paths)}; sleep 0.01; ${pick(changes)}; :`
          )
        const goBack = async (isKept: boolean) => {
          const space = pick([...states.kept.keys()].filter(each => each !== states.current))
          if (random() < 0.5)
            await folder.prepareSnapshotRestore(states.state, space, signal, listNoOpenFiles).then(change)
          if (isKept) states.note()
          else states.kept.delete(states.current)
          await states.enter(space, `in run ${run}`)
        }
        const cleanUp = async () => {
          states.kept.delete(pick([...states.kept.keys()]))
          await deleteUnreferencedSnapshots(states.state, new Set(states.kept.keys()), signal)
        }
        const forget = () => cacheSnapshotFingerprints(states.state, states.state, [])
        const steps = [change, change, change, change, () => states.prepare(), () => states.release(), cleanUp, forget]
        for (let step = 0; step < 50; step++)
          await (states.kept.size < 2
            ? states.release()
            : pick<() => unknown>([...steps, () => goBack(true), () => goBack(false)])())
        states.note()
        await states.checkAll(`in run ${run}`)
      }
    })
  }
)

describe('a rollback', needs('root', 'e2fsprogs', 'loop devices'), () => {
  it('works on a full disk, or moves nothing', async () => {
    const path = createTemporaryFolder(tmpdir())
    const disk = await mountSmallDisk(path, 8)
    onTestFinished(() => disk.unmount())
    const states = await SnapshotFixture.create(path, `${initialFilesScript}; seq 100000 > large`)
    states.run('echo >> large')
    states.note()
    await disk.fill()
    await expect(states.enter('s2')).rejects.toMatchObject({ code: 'DiskFull' })
    await states.enter('s3')
    // The files of a failed migration make room.
    states.kept.delete('s3')
    await states.enter('s2')
    await disk.free()
    await states.checkAll()
  })
})

it('a failed migration that has filled another folder does not block the rollback', needs('root'), async () => {
  const path = createTemporaryFolder(tmpdir())
  const disk = await mountSmallDisk(path, 8)
  onTestFinished(() => disk.unmount())
  const all = [
    await SnapshotFixture.create(createTemporaryFolder(path), 'seq 100000 > large'),
    await SnapshotFixture.create(createTemporaryFolder(path))
  ]
  all[0]!.run('rm large')
  all[1]!.run('cat /dev/zero > converted 2>&- || :')
  await folder.runStepsWithDiskFullRetry(all.map(each => () => each.enter('s2')))
})

it('no snapshot shares a file that another process had open before a rollback', needs('Linux'), async () => {
  const states = await SnapshotFixture.create(createTemporaryFolder(tmpdir()), ':')
  const file = openSync(join(dataFolderOf(states.state), 'log'), 'a')
  await states.release()
  states.note()
  await states.enter('s3')
  await states.release()
  writeSync(file, 'late')
  await states.enter('s3')
})

describe('work on data that is set aside (R26)', needs('Linux', 'root'), () => {
  async function rollBack(parent: string, script = initialFilesScript) {
    advanceClockOneMinute()
    const states = await SnapshotFixture.create(parent, script)
    states.note()
    await states.enter('s2')
    return {
      states,
      setAside: () => setFilesAside(states.state, 's3', 3),
      spoil: () => shell(join(states.state, 'aside/version-3.s3'), 'chown 7 one; chmod 666 two; echo >> a/y'),
      release: () => states.prepare().then(() => states.release()),
      failSwitch: async () => {
        states.kept.delete('s2')
        await states.enter('s1')
      }
    }
  }

  it.each([
    ['setAside', 'spoil', 'release'],
    ['setAside', 'release', 'spoil'],
    ['release', 'setAside', 'spoil'],
    ['setAside', 'failSwitch', 'release', 'spoil']
  ] as const)('never spoils a later snapshot: %s, %s, %s', async (...steps) => {
    const { states, ...actions } = await rollBack(createTemporaryFolder(tmpdir()))
    for (const step of steps) await actions[step]()
    states.run('rm one')
    await states.enter(states.kept.has('s2') ? 's2' : 's1')
  })

  it('does not cost a whole copy for each attempt (R24)', async () => {
    const { states, setAside, release } = await rollBack(createTemporaryFolder(tmpdir()))
    await setAside().then(release)
    states.run(trialChangesScript)
    await states.enter('s2')
    await setFilesAside(states.state, 's4', 3)
    const aside = join(states.state, 'aside')
    const withoutLinkCounts = () => listFolderTree(aside).replaceAll(/^\S+ \d+$/gm, '')
    const before = withoutLinkCounts()
    await deduplicateSetAsideFiles(states.state, signal)
    expect([withoutLinkCounts(), shell(aside, 'stat -c %i */two | uniq | wc -l')]).toEqual([before, '1\n'])
  })

  it('does not block a repair on a disk without room for another copy', needs('loop devices'), async () => {
    const path = createTemporaryFolder(tmpdir())
    const disk = await mountSmallDisk(path, 32)
    onTestFinished(() => disk.unmount())
    const { states, setAside, spoil, release } = await rollBack(
      path,
      `${initialFilesScript}; yes | head -c 10M > large`
    )
    await setAside().then(spoil).then(release)
    states.run('rm one')
    await states.enter('s2')
  })
})
