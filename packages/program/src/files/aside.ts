// The folder `aside` in a snapshot store holds set-aside data: data on which a version has run, but which no longer belongs to any state
// (R24). Only the operator deletes that data. A retried upgrade often leaves identical files, which are stored only once.

import { randomBytes } from 'node:crypto'
import { existsSync, lstatSync } from 'node:fs'
import { dirname } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { formatSize, InstarError, invariant } from '@instar/formats'
import { fileHelper, measureFreeDiskBytes, symlinkSafeFs } from '@instar/disk'
import { listSetAsideData, prepareStateExportPath } from '@instar/simulator-runtime/peer'
import { dataFolderOf, snapshotStoreOf } from '@instar/driver/files'
import { hasSameFiles } from './compare-folders.js'
import { findStateFolder, snapshotPathOf } from './directories.js'
import { scanDirectoryOnce } from './scan-directory.js'

/** Sets the files of a state aside, in a state directory or the directory of a volume. Returns their new path. It is idempotent. */
export async function setFilesAside(directory: string, space: string, version: number): Promise<string | undefined> {
  const files = await findStateFolder(directory, space)
  if (files === undefined) return undefined
  invariant(files !== dataFolderOf(directory), 'the state in the data folder is in use')
  const path = await prepareStateExportPath(snapshotStoreOf(directory), space, version)
  await symlinkSafeFs.rename(files, path)
  await symlinkSafeFs.sync(dirname(path))
  return path
}

/**
 * Like {@link setFilesAside}, but also deletes each folder that an earlier attempt of the same version has set aside, if that folder equals
 * the new one.
 */
export async function setFilesAsideDeduplicated(
  directory: string,
  space: string,
  version: number,
  signal: AbortSignal
): Promise<void> {
  const newest = await setFilesAside(directory, space, version)
  if (newest === undefined) return
  for (const path of listAttempts(directory, version).filter(each => each !== newest)) {
    if (!(await hasSameFiles(path, newest, signal))) continue
    // Rename the folder first, so that a partly deleted folder never looks like valid data. The state record does not list the new name, so
    // after a crash the cleanup deletes the folder.
    const doomed = snapshotPathOf(directory, `unused.${randomBytes(8).toString('hex')}`)
    await symlinkSafeFs.rename(path, doomed)
    await symlinkSafeFs.remove(doomed)
  }
}

/**
 * Checks that another attempt to upgrade to a version cannot fill a disk. Each failed attempt leaves its changed files behind as set-aside
 * data. On each disk, the free space must be at least twice the size of those files.
 * @param directories the directories of all parts of the state
 * @param due the states of earlier attempts that are not set aside yet
 * @throws InstarError DiskFull
 */
export async function assertDiskSpaceForUpgradeRetry(
  directories: readonly string[],
  version: number,
  due: readonly string[]
): Promise<void> {
  const bytesByDisk = new Map<number, number>()
  for (const directory of directories) {
    const paths = [...listAttempts(directory, version), ...due.map(space => snapshotPathOf(directory, space))].filter(
      existsSync
    )
    if (paths.length === 0) continue
    const store = snapshotStoreOf(directory)
    const [{ dev }, free] = [lstatSync(store), await measureFreeDiskBytes(store)]
    const used = (bytesByDisk.get(dev) ?? 0) + (await estimateChangedBytes(paths, dataFolderOf(directory)))
    bytesByDisk.set(dev, used)
    if (free < 2 * used)
      throw new InstarError(
        'DiskFull',
        `Earlier attempts of version ${version} have set ${formatSize(used)} aside, and the disk has only ${formatSize(free)} free for another one: free some space, or move away the data that \`instar status\` lists.`,
        { detail: { path: store } }
      )
  }
}

/** Estimates the disk usage of these dumps and folders. Files that have the same size and modification time in the folder `data` are not counted. */
export async function estimateChangedBytes(paths: readonly string[], data: string): Promise<number> {
  if (fileHelper) return fileHelper.call('estimateChangedBytes', paths, data)
  // The estimate skips an entry that the service is replacing, or has made unreadable.
  const scan = (folder: string) => scanDirectoryOnce(folder, nextTurn, { onError: () => undefined })
  const [present, bytesByInode] = [existsSync(data) ? await scan(data) : undefined, new Map<number, number>()]
  for (const each of paths) {
    const top = { path: '', stats: lstatSync(each) }
    for (const { path, stats } of top.stats.isDirectory() ? (await scan(each)).values() : [top]) {
      const other = present?.get(path)?.stats
      const isUnchanged = stats.size === other?.size && Math.abs(stats.mtimeMs - other.mtimeMs) < 1
      if (!isUnchanged) bytesByInode.set(stats.ino, stats.blocks * 512)
    }
  }
  return [...bytesByInode.values()].reduce((sum, each) => sum + each, 0)
}

function listAttempts(directory: string, version: number): string[] {
  return listSetAsideData(snapshotStoreOf(directory)).flatMap(each => (each.version === version ? each.path : []))
}
