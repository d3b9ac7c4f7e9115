// Locates the files of each state (§8). One state, the *occupant*, has its files in the data folder, whose path never changes. Every other
// state has the directory `files/<name of the state>` in the snapshot store. Directories that the state record `meta` does not mention are
// deleted.

import { existsSync, lstatSync } from 'node:fs'
import { chmod, lstat, mkdir } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { errorCodeOf, ignoreMissingFile, InstarError, invariant } from '@instar/formats'
import { symlinkSafeFs } from '@instar/disk'
import { dataFolderOf, findFolderBinding, findMountPoint, reservedNames, snapshotStoreOf } from '@instar/driver/files'

const filesFolder = 'files'
const ownerOnly = 0o700
const occupantFolder = 'occupant'

/** The folder in a state directory that holds one list for each old state. The list names the state's parts, such as volumes and databases. */
export const statePartListsFolder = 'parts'

/**
 * The state that occupies the data folder. Its files are in the folder (phase `at`), or are being moved `in` or `out`. In the phase `gone`,
 * they have left, and the folder is empty.
 */
export interface DataFolderOccupant {
  /** The phases `gather` and `place` occur only while a snapshot is restored by swapping the differing entries; see swap-differences.ts. */
  readonly phase: 'in' | 'at' | 'out' | 'gone' | 'gather' | 'place'
  readonly space: string
  /**
   * A random id that is part of the names of the temporary folders during a move. Because it is random, the service's files cannot have the
   * same names.
   */
  readonly move?: string | undefined
}

/**
 * Lists the names in a data folder that do not belong to the service. The peer stores entries of its own only in a folder that the operator
 * has bound. In any other data folder, the peer's names are not reserved, so the service may use them (R26).
 */
export function listReservedNames(directory: string): readonly string[] {
  if (findFolderBinding(directory) !== undefined) return reservedNames
  const data = dataFolderOf(directory)
  return existsSync(data) && findMountPoint(data) === data ? ['lost+found'] : []
}

/**
 * Whether the data folder is empty and was not adopted from an existing service. An adopted folder always counts as used, because the
 * program's own settings can name it even without the placeholder `{data}`.
 */
export function isDataFolderUnused(stateDirectory: string): boolean {
  const reserved = listReservedNames(stateDirectory)
  return (
    findFolderBinding(stateDirectory) === undefined &&
    symlinkSafeFs.list(dataFolderOf(stateDirectory)).every(name => reserved.includes(name))
  )
}

/** Returns the state whose files are in the data folder, or are being moved into or out of it. Returns `undefined` if there is none. */
export function findDataFolderOccupant(stateDirectory: string): DataFolderOccupant | undefined {
  const [name = ''] = symlinkSafeFs.list(join(stateDirectory, occupantFolder))
  const [, phase, space, move] =
    /^(in|at|out|gather|place)\.([0-9a-z]+(?:\.[0-9a-z]+)*)(?:-([0-9a-f]+))?$/.exec(name) ?? []
  return space === undefined ? undefined : { phase: phase as DataFolderOccupant['phase'], space, move }
}

/**
 * Durably records which state is in the data folder. The record is the name of an empty file, because renaming that file is atomic, and
 * works on a full disk.
 */
export async function setDataFolderOccupant(
  stateDirectory: string,
  { phase, space, move }: DataFolderOccupant
): Promise<void> {
  const record = join(stateDirectory, occupantFolder)
  const path = join(
    record,
    `${phase}.${basename(snapshotPathOf(stateDirectory, space))}${move === undefined ? '' : `-${move}`}`
  )
  await symlinkSafeFs.makeFolder(record)
  const [before] = symlinkSafeFs.list(record)
  await (before === undefined ? symlinkSafeFs.create(path) : symlinkSafeFs.rename(join(record, before), path))
  await symlinkSafeFs.sync(record)
  if (before === undefined) await symlinkSafeFs.sync(stateDirectory)
}

/** Records that all files of a state have arrived in the data folder. */
export async function recordMoveComplete(stateDirectory: string, space: string): Promise<void> {
  const parts = statePartListPathOf(stateDirectory, space)
  if (existsSync(parts)) await symlinkSafeFs.remove(parts).then(() => symlinkSafeFs.sync(dirname(parts)))
  await setDataFolderOccupant(stateDirectory, { phase: 'at', space })
}

/** Returns the path of a state's files while they are not in the data folder. Validates the state's name to prevent path traversal. */
export function snapshotPathOf(stateDirectory: string, space: string): string {
  invariant(/^[0-9a-z]+(\.[0-9a-z]+)*$/.test(space), `the space name ${space} is not a valid directory name`)
  return join(snapshotStoreOf(stateDirectory), filesFolder, space)
}

/**
 * Returns the path of the file that lists the parts of a program's state (data folder, volumes and databases). Only a state that is out of
 * use has such a file.
 */
export function statePartListPathOf(stateDirectory: string, space: string): string {
  return join(stateDirectory, statePartListsFolder, basename(snapshotPathOf(stateDirectory, space)))
}

/** Creates the empty directory for a state's snapshot, and returns its path. Only its owner can access it. Throws if the directory exists. */
export async function createSnapshotDirectory(stateDirectory: string, space: string): Promise<string> {
  const path = snapshotPathOf(stateDirectory, space)
  await symlinkSafeFs.makeFolder(dirname(path))
  await symlinkSafeFs.at(path, entry => mkdir(entry, ownerOnly))
  return path
}

/** Returns the directory of a state, or `undefined` if it has none. */
export async function findStateFolder(stateDirectory: string, space: string): Promise<string | undefined> {
  const isOccupant = findDataFolderOccupant(stateDirectory)?.space === space
  const path = isOccupant ? dataFolderOf(stateDirectory) : snapshotPathOf(stateDirectory, space)
  // Ignore a symbolic link, which could give the program access to files outside its directory.
  return (await lstat(path).catch(ignoreMissingFile))?.isDirectory() === true ? path : undefined
}

/** Returns the folder with the files of the state `space`. @throws InstarError StateDamaged if it is missing */
export async function requireStateFolder(stateDirectory: string, space: string): Promise<string> {
  const path = await findStateFolder(stateDirectory, space)
  if (path === undefined)
    throw new InstarError(
      'StateDamaged',
      `The state in ${stateDirectory} is damaged: the directory ${dataFolderOf(stateDirectory)} with the object's files is missing. Restore it from a copy.`,
      { detail: { directory: stateDirectory } }
    )
  return path
}

/** Renames an entry. Returns false if the target is on another file system. */
export async function maybeRenameEntry(source: Buffer, target: Buffer): Promise<boolean> {
  const found = lstatSync(source)
  // Linux moves a directory to another parent only if the directory is writable.
  const isProtected = found.isDirectory() && (found.mode & 0o200) === 0
  if (isProtected) await symlinkSafeFs.on(source, folder => chmod(folder, found.mode | 0o200))
  let path = source
  try {
    await symlinkSafeFs.rename(source, target)
    path = target
  } catch (error) {
    if (errorCodeOf(error) !== 'EXDEV') throw error
  }
  if (isProtected) await symlinkSafeFs.on(path, folder => chmod(folder, found.mode))
  return path === target
}

/**
 * Returns the oldest of these states that is newer than `space`. The name of a state begins with its generation number, and adopted data
 * counts as the oldest.
 */
export function findNextState(spaces: readonly string[], space: string): string | undefined {
  const generationOf = (name: string): number => (name.startsWith('adopted.') ? 0 : Number.parseInt(name, 10))
  return spaces
    .filter(each => generationOf(each) > generationOf(space))
    .sort((a, b) => generationOf(a) - generationOf(b))[0]
}
