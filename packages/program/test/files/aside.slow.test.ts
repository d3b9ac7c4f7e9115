import { statSync } from 'node:fs'
import { join } from 'node:path'
import { listSetAsideData } from '@instar/simulator-runtime/peer'
import { describe, expect, it, onTestFinished } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { mountSmallDisk } from '../../../../test/fixtures/small-disk.js'
import {
  assertDiskSpaceForUpgradeRetry,
  estimateChangedBytes,
  setFilesAsideDeduplicated
} from '../../src/files/aside.js'
import { moveStateIntoDataFolder, prepareSnapshot, takeSnapshot } from '../../src/files/data-folder.js'
import { deduplicateSetAsideFiles } from '../../src/files/deduplicate-aside.js'
import { setDataFolderOccupant } from '../../src/files/directories.js'
import { createTree } from '../jobs.js'
import { shell } from './folders.js'

const { signal } = new AbortController()

/** Creates data with a script. Each `attempt` of version 2 runs another script on that data, and then fails. */
async function create(script: string, diskMiB?: number) {
  const state = createTree()
  const disk = diskMiB === undefined ? undefined : await mountSmallDisk(state, diskMiB)
  onTestFinished(() => disk?.unmount())
  shell(state, `mkdir data; cd data; ${script}`)
  await setDataFolderOccupant(state, { phase: 'at', space: 'old' })
  let count = 0
  const attempt = async (changes: string): Promise<void> => {
    const to = `new${++count}`
    await prepareSnapshot(state, true, signal)
    await takeSnapshot(state, { from: 'old', to }, signal)
    shell(join(state, 'data'), changes)
    await moveStateIntoDataFolder(state, { space: 'old', failed: [to] }, signal)
    await setFilesAsideDeduplicated(state, to, 2, signal)
    await deduplicateSetAsideFiles(state, signal)
  }
  return { state, attempt, paths: () => listSetAsideData(state).map(each => each.path) }
}

describe('a failed attempt (R24)', () => {
  it('leaves nothing if it has changed nothing', async () => {
    const { attempt, paths } = await create('echo 0 > note')
    await attempt(':')
    expect(paths()).toEqual([])
  })

  it('replaces an earlier one only if both have the same files', async () => {
    const { state, attempt, paths } = await create('echo 0 > note')
    for (const n of [1, 2, 1, 1]) await attempt(`echo ${n} > note; touch -t 202001010000 note`)
    expect([join(state, 'data'), ...paths()].map(path => shell(path, 'cat note').trim())).toEqual(['0', '2', '1'])
  })

  // Like a peer after a crash, a tmpfs has no fingerprints.
  it('shares large data with the next one, also without fingerprints', needs('Linux', 'root'), async () => {
    const { attempt, paths } = await create('truncate -s 65M large', 8)
    for (const n of [1, 2]) await attempt(`echo ${n} > note`)
    expect(paths().map(path => statSync(join(path, 'large')).nlink)).toEqual([2, 2])
  })

  it('shares its equal files with an earlier one, and only the others count against a retry', async () => {
    const { state, paths } = await create('seq 100000 > large')
    for (const n of [1, 2]) {
      shell(
        state,
        `mkdir -p files; cp -a data files/${n}; echo ${n} > files/${n}/note; touch -t 202001010000 files/${n}/note`
      )
      await setFilesAsideDeduplicated(state, `${n}`, 2, signal)
    }
    await deduplicateSetAsideFiles(state, signal)
    expect(paths().map(path => [statSync(join(path, 'large')).nlink, shell(path, 'cat note')])).toEqual([
      [2, '1\n'],
      [2, '2\n']
    ])
    expect(await estimateChangedBytes(paths(), join(state, 'data'))).toBeLessThan(100_000)
  })

  it('is set aside on a full disk', needs('Linux', 'root'), async () => {
    const { attempt, paths } = await create('echo 0 > note', 4)
    await attempt('echo 1 > note; cat /dev/zero > ballast 2>&- || :')
    expect(shell(paths()[0]!, 'cat note')).toBe('1\n')
  })

  it('makes a retry wait before the disk is full, but no other version', needs('Linux', 'root'), async () => {
    const { state, attempt } = await create(':', 8)
    await attempt('head -c 2M /dev/urandom > converted')
    await assertDiskSpaceForUpgradeRetry([state], 2, [])
    await attempt('head -c 2M /dev/urandom > converted')
    await expect(assertDiskSpaceForUpgradeRetry([state], 2, [])).rejects.toMatchObject({ code: 'DiskFull' })
    await assertDiskSpaceForUpgradeRetry([state], 3, [])
  })
})
