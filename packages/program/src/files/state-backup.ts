// The part of a backup that concerns the state directory. In a backup, no state occupies the data folder: the files of the current state lie
// in `files/`, like those of old states. A restore then moves them in as a rollback does, which also works for an adopted folder.

import { existsSync } from 'node:fs'
import { mkdir, realpath, rename } from 'node:fs/promises'
import { join, resolve } from 'node:path'
import { InstarError, messageOf } from '@instar/core'
import { noLinks, removeDirectory } from '@instar/disk'
import { copyDatabase } from '@instar/disk/level'
import { DirectoryCopy } from './copy-directory.js'
import { occupy } from './data-folder.js'
import { directoryOf, findOccupant, isOfService, listReservedNames, partsFolder } from './directories.js'
import { findClaim } from './stamp.js'
import { markDirectory } from '@instar/simulator-runtime/host'
import { assertNoOpenFiles, assertUnused, claim } from './adopted.js'
import { bind, dataFolderOf, findBinding, storeOf } from './binding.js'

/** The data folder or a folder volume at the time of a backup, and the state that was in it. */
export interface BackedUpFolder {
  readonly path: string
  readonly isAdopted: boolean
  readonly space: string
  /** The name of the volume. Absent for the data folder. */
  readonly volume?: string
}

/**
 * Copies most of a state directory, or of a volume's directory, while the service runs. The returned function copies the rest, and needs
 * a stopped service.
 *
 * @throws InstarError BadInput if the files are being moved
 */
export async function beginStateBackup(
  from: string,
  to: string,
  signal: AbortSignal
): Promise<() => Promise<BackedUpFolder | undefined>> {
  const path = dataFolderOf(from)
  const sources = { data: path, files: join(storeOf(from), 'files'), [partsFolder]: join(from, partsFolder) }
  const copies = Object.entries(sources).map(([name, source]) => {
    const init = { from: source, to: join(to, name), reserved: listReservedNames(from), signal, isLive: true }
    return { ...init, copy: new DirectoryCopy(init) }
  })
  for (const each of copies) {
    await mkdir(each.to, { recursive: true, mode: 0o700 })
    if (existsSync(each.from)) await each.copy.catchUp()
  }
  await markDirectory(to)
  return async () => {
    await copyDatabase(from, to)
    for (const each of copies) if (existsSync(each.from)) await each.copy.finish()
    const occupant = findOccupant(from)
    if (occupant === undefined) return undefined
    const { phase, space } = occupant
    if (phase !== 'at' || !existsSync(path))
      throw new InstarError('BadInput', `The files in ${path} are incomplete now: see \`instar status\`.`)
    await removeDirectory(directoryOf(to, space))
    await noLinks.rename(join(to, 'data'), directoryOf(to, space))
    return { path, space, isAdopted: path !== resolve(from, 'data') }
  }
}

/** Checks that no process uses a state, and that a restore would not mix files in an adopted folder. @throws InstarError BadInput */
export async function assertReplaceable(directory: string, folder: BackedUpFolder | undefined): Promise<void> {
  try {
    // Check only for open files here. A backup tool or a file manager may have mounted the peer's own folders, and must not block their restore.
    await assertNoOpenFiles(resolve(directory))
    if (folder?.isAdopted !== true) return
    await assertUnused(folder.path, 'writers')
    const isEmpty = !noLinks.list(folder.path).some(isOfService)
    if (!isEmpty && !(await owns(directory, folder)))
      throw new Error(`its files belong in ${folder.path}, which is not empty, so move that folder away first`)
  } catch (cause) {
    throw new InstarError('BadInput', `The backup cannot be restored: ${messageOf(cause)}.`, { cause })
  }
}

/** Moves the files of an adopted folder into the state directory that a restore will set aside. */
export async function emptyAdoptedFolder(
  directory: string,
  folder: BackedUpFolder,
  signal: AbortSignal
): Promise<void> {
  if (folder.isAdopted && (await owns(directory, folder))) await occupy(directory, { space: 'none' }, signal)
}

/** Moves the current files of a restored state directory into its data folder. */
export async function fillDataFolder(directory: string, folder: BackedUpFolder, signal: AbortSignal): Promise<void> {
  if (folder.isAdopted) {
    await mkdir(folder.path, { recursive: true, mode: 0o700 })
    const path = await realpath(folder.path)
    // Write no claim file into a volume, because its program may publish all files in it.
    if (folder.volume === undefined) await claim(path, await realpath(directory))
    await bindRestored(directory, path, signal)
  }
  await occupy(directory, { space: folder.space }, signal)
}

/** Binds a restored directory, and moves its snapshots to the disk of the folder. */
async function bindRestored(directory: string, folder: string, signal: AbortSignal): Promise<void> {
  const [files, from] = [join(directory, 'files'), join(directory, 'unpacked')]
  await rename(files, from)
  await bind(directory, folder)
  const to = join(storeOf(directory), 'files')
  if (to === files) return rename(from, to)
  await mkdir(to, 0o700)
  await new DirectoryCopy({ from, to, signal, isDurable: true }).finish()
  await removeDirectory(from)
}

async function owns(directory: string, { path, volume }: BackedUpFolder): Promise<boolean> {
  if (findBinding(directory)?.folder !== path) return false
  return volume === undefined ? findClaim(path)?.owner === (await realpath(directory)) : existsSync(path)
}
