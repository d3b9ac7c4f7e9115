import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { getAttributeSync, listAttributesSync, removeAttributeSync, setAttributeSync } from '@napi-rs/xattr'
import { describe, expect, it } from 'vitest'
import { createSnapshotDirectory, findStateFolder, setDataFolderOccupant } from '../../src/files/directories.js'
import { adoptDirectory } from '../../src/files/adopted.js'
import {
  isStateInDataFolder,
  moveStateIntoDataFolder,
  prepareSnapshot,
  takeSnapshot
} from '../../src/files/data-folder.js'
import { removeDirectory } from '@instar/disk'
import { dataFolderOf, writeFolderBinding } from '@instar/driver/files'
import { needs } from '../../../../test/fixtures/needs.js'
import { budget } from '../../../../test/property-budget.js'
import { advanceClockOneMinute, crashAt, createTemporaryFolder, listFolderTree, shell } from './folders.js'

const { signal } = new AbortController()

// /dev/shm is another file system than the state's, and does not update times after a write through mmap.
describe.each(budget([tmpdir()], [tmpdir(), '/dev/shm'].filter(existsSync)))(
  'a data folder in %s',
  needs('Linux'),
  parent => {
    async function create(script: string) {
      const state = join(createTemporaryFolder(tmpdir()), 'state')
      await writeFolderBinding(state, createTemporaryFolder(parent))
      await createSnapshotDirectory(state, 'old')
      await moveStateIntoDataFolder(state, { space: 'old' }, signal)
      const data = dataFolderOf(state)
      shell(data, script)
      return { state, data, snapshot: () => takeSnapshot(state, { from: 'old', to: 'new' }, signal) }
    }

    it('gets back every change that was made after its snapshot was prepared', async () => {
      const { state, data, snapshot } = await create(`mkdir -p gone/deep to-file locked; ln -s one link
      for name in one two to-folder gone/deep/x locked/x same-time mode; do echo $name > $name; done
      seq 500000 > large; cp large shrinks; touch -d 2020-01-01 same-time; chmod 555 locked`)
      advanceClockOneMinute()
      await prepareSnapshot(state, true, signal)
      shell(
        data,
        `rm -r gone to-file to-folder; echo > to-file; mkdir to-folder; ln -sf two link; mv one x; mv two one; mv x two
      echo SAME-TIME > same-time; touch -d 2020-01-01 same-time; chmod 400 mode; echo > "$(printf 'not-utf8-\\377')"
      echo x | dd of=large bs=1 seek=2000000 conv=notrunc status=none; truncate -s 5 shrinks`
      )
      const before = listFolderTree(data)
      await snapshot()
      shell(data, 'echo new > one; echo > added')
      await moveStateIntoDataFolder(state, { space: 'old' }, signal)
      expect(listFolderTree(data)).toBe(before)
    })

    it('gets back the last writes of a service that was busy while its snapshot was prepared', async () => {
      const { state, data, snapshot } = await create('mkdir z; seq 900000 > large; echo 0 > z/small')
      let count = 0
      const write = (): void => {
        count++
        shell(
          data,
          `echo ${count % 10} > z/small; echo > z/${count}; rm -f z/${count - 2}
          for at in 1 3 5; do echo ${count} | dd of=large bs=1 seek=$((at * 1000000 + ${count})) conv=notrunc status=none; done
          touch -d 2020-01-01 large z/small z`
        )
      }
      await prepareSnapshot(state, true, signal, { onProgress: write, openFiles: () => Promise.resolve(new Set()) })
      write()
      const before = listFolderTree(data)
      await snapshot()
      write()
      await moveStateIntoDataFolder(state, { space: 'old' }, signal)
      expect(listFolderTree(data)).toBe(before)
    })

    it('gets back all files if its prepared snapshot was deleted', async () => {
      const { state, data, snapshot } = await create('echo old > file')
      advanceClockOneMinute()
      await prepareSnapshot(state, true, signal)
      await removeDirectory(join(state, 'snapshot'))
      await snapshot()
      await moveStateIntoDataFolder(state, { space: 'old' }, signal)
      expect(readFileSync(join(data, 'file'), 'utf8')).toBe('old\n')
    })

    it('gets back a second write to the same page of an mmap', needs('python3'), async () => {
      const { state, data, snapshot } = await create('printf 0 > mapped')
      const script = `import mmap; f = open('mapped', 'r+b'); m = mmap.mmap(f.fileno(), 0)\nm[:] = b'1'; input('written'); m[:] = b'2'`
      const writer = spawn('python3', ['-uc', script], { cwd: data })
      await once(writer.stdout, 'data')
      advanceClockOneMinute()
      await prepareSnapshot(state, true, signal).finally(() => writer.stdin.end('\n'))
      await once(writer, 'exit')
      await snapshot()
      await moveStateIntoDataFolder(state, { space: 'old' }, signal)
      expect(readFileSync(join(data, 'mapped'), 'utf8')).toBe('2')
    })

    it('gets back hard links, also those that changed after its snapshot was prepared', async () => {
      const { state, data, snapshot } = await create('mkdir z; for n in a b c d; do echo $n > $n; ln $n z/$n; done')
      advanceClockOneMinute()
      await prepareSnapshot(state, true, signal)
      shell(data, 'echo more >> z/a; rm b c; echo other > b; ln -f a z/d; ln d 0')
      const before = listFolderTree(data)
      await snapshot()
      shell(data, 'echo new > a')
      await moveStateIntoDataFolder(state, { space: 'old' }, signal)
      expect(listFolderTree(data)).toBe(before)
    })

    it('keeps both folders if another process creates one during an interrupted rollback', async () => {
      const { state, data, snapshot } = await create('mkdir repos; echo old > repos/file')
      await snapshot()
      shell(data, 'rm -r repos')
      await setDataFolderOccupant(state, { phase: 'in', space: 'old' })
      shell(data, 'mkdir repos; echo stray > repos/log')
      await moveStateIntoDataFolder(state, { space: 'old' }, signal)
      expect(shell(data, 'cat repos/file repos.stray-*/log')).toBe('old\nstray\n')
    })

    it.for([true, false])('gets a new snapshot after one has crashed at any step (prepared: %s)', async isPrepared => {
      for (let step = 1; ; step++) {
        const { state, data, snapshot } = await create('echo first > file')
        await crashAt(step, snapshot)
        if (isStateInDataFolder(state, 'new')) return expect(step).toBeGreaterThan(2)
        shell(data, 'echo second > file')
        if (isPrepared) await prepareSnapshot(state, true, signal)
        await snapshot()
        await moveStateIntoDataFolder(state, { space: 'old' }, signal)
        expect(shell(data, 'cat file'), `step ${step}`).toBe('second\n')
      }
    })

    it.each([['old'], ['old', 'new']])(
      'loses no needed state if a snapshot or a rollback crashes at any step (%#)',
      async (...keep) => {
        let step = 0
        for (let hasCrashed = true; hasCrashed;) {
          const { state, data, snapshot } = await create('mkdir folder; echo old > folder/file')
          const expected = new Map([['old', listFolderTree(data)]])
          hasCrashed = await crashAt(++step, async () => {
            await snapshot()
            writeFileSync(join(data, 'folder/file'), 'new')
            mkdirSync(join(data, 'added'))
            if (keep.includes('new')) expected.set('new', listFolderTree(data))
            await moveStateIntoDataFolder(state, { space: 'old', keep }, signal)
          })
          for (const [space, files] of [...expected].reverse()) {
            await moveStateIntoDataFolder(state, { space, keep }, signal)
            expect([await findStateFolder(state, space), listFolderTree(data)], `step ${step}`).toEqual([data, files])
          }
        }
        expect(step).toBeGreaterThan(15)
      }
    )
  }
)

async function adopt(data: string): Promise<string> {
  const state = join(createTemporaryFolder(tmpdir()), 'state')
  await adoptDirectory(data, state, { version: 1, copies: false })
  return state
}

it('a rollback restores extended attributes and ACLs', needs('Linux'), async () => {
  const data = createTemporaryFolder(tmpdir())
  shell(data, 'mkdir folder; touch file folder/plain')
  const [file, folder] = [join(data, 'file'), join(data, 'folder')]
  // The owner and the user 1234 may read, but the group may not.
  const entries = ['01000400ffffffff', '02000400d2040000', '04000000ffffffff', '10000400ffffffff', '20000000ffffffff']
  const acl = Buffer.from(`02000000${entries.join('')}`, 'hex')
  for (const path of [file, folder]) setAttributeSync(path, 'user.early', 'one')
  setAttributeSync(file, 'system.posix_acl_access', acl)
  setAttributeSync(folder, 'system.posix_acl_default', acl)
  const state = await adopt(data)
  advanceClockOneMinute()
  await prepareSnapshot(state, true, signal)
  removeAttributeSync(folder, 'user.early')
  setAttributeSync(folder, 'user.late', 'two')
  const attributes = () =>
    [file, folder, join(folder, 'plain')].map(
      path => new Map(listAttributesSync(path).map(name => [name, getAttributeSync(path, name)]))
    )
  const before = [listFolderTree(data), attributes()]
  await takeSnapshot(state, { from: 'adopted.1', to: 'new' }, signal)
  await moveStateIntoDataFolder(state, { space: 'adopted.1' }, signal)
  expect([listFolderTree(data), attributes()]).toEqual(before)
})

it('adoption and snapshots refuse a folder that a rollback could not empty', needs('Linux', 'root'), async () => {
  const data = createTemporaryFolder(tmpdir())
  const state = await adopt(data)
  shell(data, `chown -R 1234 . ${state}/..; mkdir -m 755 conf`)
  const script = `const { prepareSnapshot } = await import('${import.meta.dirname}/../../dist/files/data-folder.js')
    const { adoptDirectory } = await import('${import.meta.dirname}/../../dist/files/adopted.js')
    process.setuid(1234)
    const report = error => console.log(error.message)
    await prepareSnapshot('${state}', true, new AbortController().signal).catch(report)
    await adoptDirectory('${data}', '${state}/other', { version: 1, copies: false }).catch(report)`
  const output = execFileSync(process.execPath, ['--input-type=module', '-e', script], { encoding: 'utf8' })
  expect(output).toMatch(/could not restore.*may not change.*conf.*\n.*cannot be adopted.*may not change.*conf/)
})
