// Copies files out of an image, and gives each copy the owner that the image specifies. In a bundle, all files belong to the peer's user,
// so a container would see them as owned by root.

import { randomBytes } from 'node:crypto'
import {
  chmodSync,
  existsSync,
  lchownSync,
  linkSync,
  mkdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  utimesSync
} from 'node:fs'
import { constants, copyFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { imageTreePath, iterateImageEntries, type ImageEntry } from '@instar/formats'
import { fileHelper, replaceFileAtomically, symlinkSafeFs, syncFolderTree } from '@instar/disk'
import { listServiceEntries } from '@instar/driver/files'
import { moveEntriesByRename } from './data-folder.js'
import { listReservedNames } from './directories.js'
import type { FileOwner } from './owners.js'

/** A volume that is mounted at one path of a container. */
export interface MountedVolume {
  readonly folder: string
  /** The peer's own directory for this volume, which no container can access. */
  readonly directory: string
  /** The root of the image, in its verified bundle. */
  readonly image: string
  readonly path: string
  /** The container's user, unless that is root. */
  readonly user: FileOwner | undefined
  readonly isReadOnly: boolean
  /** Whether the operator has bound the volume to a folder outside the peer's directory. */
  readonly isBound: boolean
  readonly fills: boolean
}

/**
 * The name of a file in a volume's directory. The file stores the random id that {@link populateVolumeFromImage} uses in the names of its
 * temporary folders.
 */
const fillingIdName = 'filling-id'

/** Creates the overlay layer with all entries of an image that do not belong to root. It is renamed into place only when it is complete. */
export async function createLayerForNonRootFiles(image: string, layer: string): Promise<void> {
  if (existsSync(layer)) return
  if (fileHelper) return fileHelper.call('createLayerForNonRootFiles', image, layer)
  const [wanted, next] = [new Set<string>(), `${layer}.new`]
  for (const each of loadImageEntries(image))
    if (each.kind === 'hardlink' ? wanted.has(each.target) : each.owner !== undefined)
      for (let { path } = each; path !== '.'; path = dirname(path)) wanted.add(path)
  await symlinkSafeFs.remove(next)
  await symlinkSafeFs.makeFolder(next)
  await copyEntries(image, path => (wanted.has(path) ? join(next, path) : undefined))
  await syncFolderTree(next)
  await symlinkSafeFs.rename(next, layer)
}

/**
 * Populates an empty volume with the owner, the mode and the files of the image's folder, as Docker does. No container may be using the
 * volume.
 *
 * The files first go into a temporary folder, which is renamed once it is complete. Both names contain a random id that only the peer
 * knows, so no file of the service can look like an interrupted copy (R26).
 */
export async function populateVolumeFromImage(volume: MountedVolume): Promise<void> {
  if (fileHelper) return fileHelper.call('populateVolumeFromImage', volume)
  const { folder, directory, image, path, fills, isReadOnly, isBound } = volume
  if (isBound && isReadOnly) return
  const [record, reserved] = [join(directory, fillingIdName), listReservedNames(directory)]
  const recorded = /^[0-9a-f]{16}$/.exec(symlinkSafeFs.text(record) ?? '')?.[0]
  const id = recorded ?? randomBytes(8).toString('hex')
  const [unfinished, complete] = [join(folder, `.instar-filling-${id}`), join(folder, `.instar-filled-${id}`)]
  if (existsSync(unfinished)) await symlinkSafeFs.remove(unfinished)
  const isCopied = existsSync(complete)
  if (isCopied ? !fills : (await listServiceEntries(folder, reserved)).length > 0 || statSync(folder).uid !== 0) return
  if (fills && !isCopied) {
    if (recorded === undefined)
      await symlinkSafeFs.at(record, file => replaceFileAtomically(file.toString(), id, 0o600))
    await symlinkSafeFs.makeFolder(unfinished)
    await copyEntries(image, each =>
      `/${each}`.startsWith(`${path}/`) ? join(unfinished, each.slice(path.length)) : undefined
    )
    await syncFolderTree(unfinished)
    await symlinkSafeFs.rename(unfinished, complete)
    await symlinkSafeFs.sync(folder)
  }
  // If the service has created an entry with the same name meanwhile, the image's entry gets a `.stray` suffix.
  if (fills) await moveEntriesByRename(complete, folder, 'out', reserved)
  const { owner, mode } = resolveVolumeOwnerAndMode(volume)
  if (owner !== undefined && !isReadOnly) lchownSync(folder, ...owner)
  // If the operator has bound the folder, change its mode only if that is the default 755. Any other mode is the operator's choice (R26).
  if (!isBound || (statSync(folder).mode & 0o7777) === 0o755)
    chmodSync(folder, isReadOnly ? 0o755 : isBound ? mode & ~0o002 : mode)
  if (fills) await symlinkSafeFs.remove(complete).then(() => symlinkSafeFs.sync(folder))
}

/** Returns the owner and the mode that a container expects of a volume. The owner is undefined for root. */
export function resolveVolumeOwnerAndMode({ image, path, user }: MountedVolume): {
  owner: FileOwner | undefined
  mode: number
} {
  for (const each of loadImageEntries(image))
    if (each.kind === 'folder' && `/${each.path}` === path) return { owner: user ?? each.owner, mode: each.mode }
  return { owner: user, mode: 0o755 }
}

/** Reads the list of an image's entries. The peer validated the list when it built the root, so no path leads through a symbolic link. */
function loadImageEntries(image: string): Iterable<ImageEntry> {
  return iterateImageEntries(readFileSync(join(image, '../files', imageTreePath)))
}

async function copyEntries(image: string, placeOf: (path: string) => string | undefined): Promise<void> {
  for (const entry of loadImageEntries(image)) {
    const [to, first] = [placeOf(entry.path), entry.kind === 'hardlink' ? placeOf(entry.target) : undefined]
    if (to === undefined) continue
    if (first !== undefined) linkSync(first, to)
    else if (entry.kind === 'folder') mkdirSync(to)
    else if (entry.kind === 'symlink') symlinkSync(entry.target, to)
    else await copyFile(join(image, entry.path), to, constants.COPYFILE_FICLONE | constants.COPYFILE_EXCL)
    if (entry.kind !== 'hardlink' && entry.owner !== undefined) lchownSync(to, ...entry.owner)
    if (entry.kind === 'folder') chmodSync(to, entry.mode)
    if (entry.kind === 'file' && entry.mtime !== undefined) utimesSync(to, entry.mtime, entry.mtime)
  }
}
