// Locates the files of a state directory. By default they are inside it. If the operator has named another folder, the file
// `<directory>.binding` records that. This file is next to the directory, because the author's code in a host process can change everything
// inside the directory.

import { randomBytes } from 'node:crypto'
import { existsSync, lstatSync, statSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { errorCodeOf, InstarError, maybeParseJson } from '@instar/formats'
import { isInsideFolder, replaceFileAtomically, scratchSuffix, symlinkSafeFs } from '@instar/disk'

/** The name of the file that records which peer uses a folder that was adopted in place. */
export const claimFileName = '.instar-peer'

/** The record of a folder that the operator has chosen for a state's files. The paths in this record contain no symbolic links. */
interface FolderBinding {
  readonly folder: string
  /** Where the folder's disk was mounted when it was bound. */
  readonly mountPoint: string
  /** The folder for snapshots, if `folder` is on another disk than the peer. */
  readonly store?: string | undefined
}

/**
 * The name of the snapshot folder, if it lies inside a folder that the operator has bound. If the snapshot folder lies next to the bound
 * folder instead, its name ends with this text.
 */
export const snapshotsFolderName = '.instar-snapshots'

/** Returns the path of the file that records to which folder a state directory is bound. No service may have write access to that file. */
export function bindingFileOf(directory: string): string {
  return `${resolve(directory)}.binding`
}

/** Returns the folder to which a state directory is bound. Undefined if the files are inside the directory. @throws InstarError StateDamaged */
export function findFolderBinding(directory: string): FolderBinding | undefined {
  const path = bindingFileOf(directory)
  // Ignore binding files in the scratch folder. A rehearsal's copy is never bound, and the author's code in a host process could forge such a file.
  if (dirname(path).endsWith(scratchSuffix) || !existsSync(path)) return undefined
  const binding = maybeParseJson(symlinkSafeFs.text(path) ?? '') as FolderBinding | undefined
  if (typeof binding?.folder === 'string') return binding
  throw new InstarError('StateDamaged', `The file ${path} names no folder: restore it from a copy.`)
}

/** Makes `folder` the data folder of an existing directory. Moves no files, so existing snapshots stay where they are. */
export async function bindDataFolder(directory: string, folder: string): Promise<void> {
  const before = findFolderBinding(directory)
  const used = snapshotStoreOf(directory)
  // If the snapshot store was inside the previously bound folder, the operator may have moved it along with that folder. So also look for
  // it inside the new folder.
  const moved =
    before !== undefined && isInsideFolder(before.folder, used) ? [join(folder, relative(before.folder, used))] : []
  const kept = [...moved, used].find(each =>
    ['files', 'aside'].some(name => symlinkSafeFs.list(join(each, name)).length > 0)
  )
  const isOnOtherDisk = statSync(folder).dev !== statSync(directory).dev
  const store = kept ?? (isOnOtherDisk ? await createSnapshotStore(folder) : undefined)
  await writeFolderBinding(directory, folder, store === resolve(directory) ? undefined : store)
}

/** Durably records the folder to which a state directory is bound. */
export function writeFolderBinding(directory: string, folder: string, store?: string): Promise<void> {
  const binding: FolderBinding = { folder, mountPoint: findMountPoint(folder), store }
  return replaceFileAtomically(bindingFileOf(directory), `${JSON.stringify(binding)}\n`, 0o600)
}

/** Returns the path that a program gets as `{data}`. @throws InstarError StateDamaged */
export function dataFolderOf(directory: string): string {
  const path = findFolderBinding(directory)?.folder ?? resolve(directory, 'data')
  if (lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() !== true) return path
  throw new InstarError(
    'StateDamaged',
    `The data folder ${path} is a link, which the peer does not follow: if the link is yours, move or mount the folder there instead.`
  )
}

/** Returns the snapshot store: the folder that holds the snapshots, and the data that rollbacks have set aside. */
export function snapshotStoreOf(directory: string): string {
  return findFolderBinding(directory)?.store ?? resolve(directory)
}

/**
 * Lists the external folders to which a state directory is bound: its data folder and its snapshot store. The store is left out if it lies
 * inside the data folder.
 */
export function listBoundFolders(directory: string): string[] {
  const { folder, store } = findFolderBinding(directory) ?? {}
  if (folder === undefined) return []
  return store === undefined || isInsideFolder(folder, store) || !existsSync(store) ? [folder] : [folder, store]
}

/** Returns the top folder of the file system that holds `path`. */
export function findMountPoint(path: string): string {
  const parent = dirname(path)
  return parent === path || statSync(parent).dev !== statSync(path).dev ? path : findMountPoint(parent)
}

/**
 * Creates a snapshot store on a folder's disk, next to the folder if possible. The store gets a random name, so the snapshots of a replaced
 * peer stay untouched.
 */
async function createSnapshotStore(folder: string): Promise<string> {
  const makeIn = async (parent: string): Promise<string> => {
    const store = join(parent, randomBytes(4).toString('hex'))
    await symlinkSafeFs.makeFolder(store)
    for (const path of [parent, dirname(parent)]) await symlinkSafeFs.sync(path)
    return store
  }
  try {
    if (findMountPoint(folder) !== folder) return await makeIn(folder + snapshotsFolderName)
  } catch (error) {
    if (!['EACCES', 'EPERM', 'EROFS'].includes(errorCodeOf(error))) throw error
  }
  return makeIn(join(folder, snapshotsFolderName))
}
