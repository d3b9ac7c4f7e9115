import type { ChildProcess } from 'node:child_process'
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { dataFolderOf } from '@instar/driver/files'
import { expect, it, onTestFinished, vi } from 'vitest'
import { needs } from '../../../../test/fixtures/needs.js'
import { moveStateIntoDataFolder, prepareSnapshot } from '../../src/files/data-folder.js'
import { createSnapshotDirectory } from '../../src/files/directories.js'
import { createTemporaryFolder } from './folders.js'

it(
  'flushes the disk during a long copy, so that no large sync stalls the service at its end',
  needs('Linux'),
  async () => {
    const { signal } = new AbortController()
    // The flush of a file system in memory does not wait for the writes of other tests.
    const state = join(createTemporaryFolder('/dev/shm'), 'state')
    await createSnapshotDirectory(state, 'old')
    await moveStateIntoDataFolder(state, { space: 'old' }, signal)
    writeFileSync(join(dataFolderOf(state), 'file'), 'text')
    const children: ChildProcess[] = []
    const record = (message: unknown) => void children.push((message as { process: ChildProcess }).process)
    subscribe('child_process', record)
    onTestFinished(() => void unsubscribe('child_process', record))
    let nowMs = performance.now()
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => nowMs)
    onTestFinished(() => clock.mockRestore())

    await prepareSnapshot(state, true, signal, { onProgress: () => void (nowMs += 1000) })
    expect(children.map(each => each.spawnfile)).toContain('/bin/sync')
  }
)
