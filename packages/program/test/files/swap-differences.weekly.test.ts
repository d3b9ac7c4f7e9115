// Snapshots that share files, on loop devices and with a crash at each step.

import { statfsSync, statSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { mountLoopDisk } from '../../../../test/faults/loop-disk.js'
import { needs } from '../../../../test/fixtures/needs.js'
import * as folder from '../../src/files/data-folder.js'
import { snapshotPathOf } from '../../src/files/directories.js'
import { cacheSnapshotFingerprints } from '../../src/files/snapshot-base.js'
import { crashAt, createTemporaryFolder, shell } from './folders.js'
import { initialFilesScript, SnapshotFixture, trialChangesScript } from './states.js'

const { signal } = new AbortController()

async function mount(mebibytes: number, isXfs = false) {
  const parent = createTemporaryFolder(tmpdir())
  const disk = await mountLoopDisk(join(parent, 'image'), join(parent, 'disk'), mebibytes, isXfs)
  onTestFinished(() => disk.unmount())
  return { ...disk, path: join(parent, 'disk') }
}

describe('a rollback', needs('root', 'e2fsprogs', 'loop devices'), () => {
  it.for(['kill', 'kill between two disks', 'kill after a failed migration', 'power cut'])(
    'loses no state at any step: %s',
    { timeout: 300_000 },
    async fault => {
      let step = 0
      for (let hasCrashed = true; hasCrashed;) {
        const disk = fault === 'power cut' ? await mount(8) : undefined
        const bound = fault.includes('disks') ? createTemporaryFolder('/dev/shm') : undefined
        const states = await SnapshotFixture.create(
          disk?.path ?? createTemporaryFolder(tmpdir()),
          initialFilesScript,
          bound
        )
        states.run(trialChangesScript)
        if (!fault.includes('failed')) states.note()
        await disk?.sync()
        const keep = [...states.kept.keys()]
        hasCrashed = await crashAt(++step, () =>
          folder.moveStateIntoDataFolder(states.state, { space: 's2', keep }, signal)
        )
        if (disk !== undefined) {
          await disk.prepareCut()()
          // The abandoned work still has files open.
          shell(disk.path + '/..', 'umount -l disk; cp image copy; mount -o loop copy disk')
        }
        cacheSnapshotFingerprints(states.state, states.state, [])
        await states.checkAll(`after step ${step}`)
      }
      expect(step).toBeGreaterThan(25)
    }
  )
})

it('a rollback of many modes needs only the reserve', needs('root', 'e2fsprogs', 'loop devices'), async () => {
  const states = await SnapshotFixture.create((await mount(16)).path, `${initialFilesScript}; mkdir $(seq 200)`)
  states.run('chmod 750 $(seq 200); sync -f .; cat /dev/zero > ../ballast 2>&- || :')
  await folder.prepareSnapshotRestore(states.state, 's2', signal)
  states.note()
  await states.enter('s2')
})

describe('a snapshot needs no room', needs('root', 'e2fsprogs', 'loop devices'), () => {
  it('for holes', async () => {
    const states = await SnapshotFixture.create(
      (await mount(8)).path,
      'echo x > sparse; truncate -s 40M sparse; truncate -s 1M small'
    )
    expect(await folder.measureDataFolderBytes(states.state)).toBeLessThan(10_000)
    expect(statSync(join(snapshotPathOf(states.state, 's2'), 'small')).blocks).toBe(0)
  })

  it('for reflinks', needs('XFS'), async () => {
    const { path } = await mount(320, true)
    const states = await SnapshotFixture.create(path, 'yes | head -c 150M > large')
    states.run('echo changed | dd of=large conv=notrunc status=none')
    await states.prepare().then(() => states.release())
    await states.checkAll()
    expect(statfsSync(path).bavail * statfsSync(path).bsize).toBeLessThan(150 * 2 ** 20)
  })
})
