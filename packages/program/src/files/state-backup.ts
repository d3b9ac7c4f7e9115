// Backs up and restores the state directory. In a backup, no state occupies the data folder: the files of the current state lie in
// `files/`, like those of old states. A restore moves these files into the data folder in the same way as a rollback. That also works for
// an adopted folder.

import { existsSync } from 'node:fs'
import { mkdir, realpath, rename } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { InstarError, messageOf } from '@instar/formats'
import { removeDirectory, resolveRealPath, symlinkSafeFs } from '@instar/disk'
import { type BackedUpFolder, copyStateDatabases } from '@instar/driver'
import {
  bindDataFolder,
  dataFolderOf,
  findFolderBinding,
  findFolderClaim,
  isServiceEntry,
  snapshotStoreOf
} from '@instar/driver/files'
import { DirectoryCopy } from './copy-directory.js'
import { moveStateIntoDataFolder } from './data-folder.js'
import { findDataFolderOccupant, listReservedNames, snapshotPathOf, statePartListsFolder } from './directories.js'
import { assertFolderUnused, assertNoOpenFiles, claimFolder } from './adopted.js'

/**
 * Copies most of a state directory, or of a volume's directory, while the service runs. The returned function copies the rest. Call it only
 * after the service has stopped.
 *
 * @throws InstarError BadInput if the files are being moved
 */
export async function beginStateBackup(
  from: string,
  to: string,
  signal: AbortSignal
): Promise<() => Promise<BackedUpFolder | undefined>> {
  const path = dataFolderOf(from)
  const sources = {
    data: path,
    files: join(snapshotStoreOf(from), 'files'),
    [statePartListsFolder]: join(from, statePartListsFolder)
  }
  const copies = Object.entries(sources).map(([name, source]) => {
    const init = { from: source, to: join(to, name), reserved: listReservedNames(from), signal, isLive: true }
    return { ...init, copy: new DirectoryCopy(init) }
  })
  for (const each of copies) {
    await mkdir(each.to, { recursive: true, mode: 0o700 })
    if (existsSync(each.from)) await each.copy.catchUp()
  }
  return async () => {
    await copyStateDatabases(from, to)
    for (const each of copies) if (existsSync(each.from)) await each.copy.finish()
    const occupant = findDataFolderOccupant(from)
    if (occupant === undefined) return undefined
    const { phase, space } = occupant
    if (phase !== 'at' || !existsSync(path))
      throw new InstarError('BadInput', `The files in ${path} are incomplete now: see \`instar status\`.`)
    await removeDirectory(snapshotPathOf(to, space))
    await symlinkSafeFs.rename(join(to, 'data'), snapshotPathOf(to, space))
    return { path, space, isAdopted: path !== resolve(from, 'data') }
  }
}

/**
 * Checks that a backup can replace a state: no process uses the state, and the restored files would not mix with other files in an adopted
 * folder.
 * @throws InstarError BadInput
 */
export async function assertStateReplaceable(directory: string, folder: BackedUpFolder | undefined): Promise<void> {
  try {
    // Check only for open files here, and not for container mounts. A backup tool or a file manager may have mounted the peer's own
    // folders, and that must not block the restore.
    await assertNoOpenFiles(resolveRealPath(directory))
    if (folder?.isAdopted !== true) return
    await assertFolderUnused(folder.path, 'writers')
    const isEmpty = !symlinkSafeFs.list(folder.path).some(isServiceEntry)
    if (!isEmpty && !(await ownsAdoptedFolder(directory, folder)))
      throw new Error(`its files belong in ${folder.path}, which is not empty, so move that folder away first`)
  } catch (cause) {
    throw new InstarError('BadInput', `The backup cannot be restored: ${messageOf(cause)}.`, { cause })
  }
}

/** Before a backup is restored, moves the files of an adopted folder into the old state directory. The restore then sets that directory aside. */
export async function emptyAdoptedFolder(
  directory: string,
  folder: BackedUpFolder,
  signal: AbortSignal
): Promise<void> {
  if (folder.isAdopted && (await ownsAdoptedFolder(directory, folder)))
    await moveStateIntoDataFolder(directory, { space: 'none' }, signal)
}

/** Moves the current files of a restored state directory into its data folder. */
export async function restoreDataFolder(directory: string, folder: BackedUpFolder, signal: AbortSignal): Promise<void> {
  if (folder.isAdopted) {
    await mkdir(folder.path, { recursive: true, mode: 0o700 })
    const path = await realpath(folder.path)
    // Do not write the claim file (which names the peer that uses a folder) into a volume, because the program may publish all files of the volume.
    if (folder.volume === undefined) await claimFolder(path, await realpath(directory))
    await bindRestored(directory, path, signal)
  }
  await moveStateIntoDataFolder(directory, { space: folder.space }, signal)
}

/** Binds a restored state directory to `folder`, and moves the directory's snapshots to that folder's disk. */
async function bindRestored(directory: string, folder: string, signal: AbortSignal): Promise<void> {
  const [files, from] = [join(directory, 'files'), join(directory, 'unpacked')]
  await rename(files, from)
  await bindDataFolder(directory, folder)
  const to = join(snapshotStoreOf(directory), 'files')
  if (to === files) return rename(from, to)
  await mkdir(to, 0o700)
  await new DirectoryCopy({ from, to, signal, isDurable: true }).finish()
  await removeDirectory(from)
}

async function ownsAdoptedFolder(directory: string, { path, volume }: BackedUpFolder): Promise<boolean> {
  if (findFolderBinding(directory)?.folder !== path) return false
  return volume === undefined ? findFolderClaim(path)?.owner === (await realpath(directory)) : existsSync(path)
}
