// Builds the root of a container image beside the files of its bundle. The root's files are hard links to them, so the root takes almost no
// space, and the verification of the bundle covers their contents.
//
// The same walk builds, verifies and repairs the root, so a kill or a power cut needs no further care. The walk visits each folder before
// its entries, and replaces anything else that has the folder's name. So it never writes or deletes through a link.

import {
  chmodSync,
  linkSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readlinkSync,
  symlinkSync,
  utimesSync,
  type Stats
} from 'node:fs'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import {
  imageTreeBytesMax,
  imageTreePath,
  InstarError,
  invariant,
  parseImageTree,
  type ImageEntry,
  type Manifest
} from '@instar/core'
import { removeDirectory } from '@instar/disk'
import { maybeYield, pathInside, readChunkAt, readRange, statOf, type VerifiedFiles } from './bundle-folder.js'

type FileEntry = Extract<ImageEntry, { kind: 'file' }>

/** Returns the path of the root in the folder of an image's bundle. */
export function imageRootOf(folder: string): string {
  return join(folder, 'root')
}

/**
 * Makes the root equal to the tree of a bundle that has just been verified. Leaves correct entries alone.
 *
 * @param verified gets the new change times of the files
 * @throws InstarError BundleInvalid if the tree is not valid
 */
export async function buildImageRoot(folder: string, manifest: Manifest, verified: VerifiedFiles): Promise<void> {
  const size = manifest.files.find(each => each.path === imageTreePath)?.bytes ?? 0
  const bytes = await readRange(pathInside(folder, imageTreePath), 0, Math.min(size, imageTreeBytesMax + 1))
  const tree = parseImageTree(bytes ?? new Uint8Array(), manifest)
  if (tree.verdict !== 'accept')
    throw new InstarError('BundleInvalid', `The image's list of files is invalid (${tree.detail}): release it again.`)
  const root = imageRootOf(folder)
  const listed = new Set(tree.value.map(each => join(root, each.path)))
  await putFolder(root, 0o755, listed)
  for (const entry of tree.value) {
    const path = join(root, entry.path)
    if (entry.kind === 'folder') await putFolder(path, entry.mode, listed)
    else if (entry.kind === 'symlink') await putSymlink(path, entry.target)
    else if (entry.kind === 'hardlink') await putHardLink(path, join(root, entry.target))
    else await putFile(path, entry, folder)
  }
  // Links, modes and times have changed the change times. Without this, the next start would read all files again.
  for (const entry of tree.value) {
    if (!verified.has(entry.path)) continue
    const found = await statOf(pathInside(folder, entry.path))
    if (found !== undefined) verified.set(entry.path, found.ctimeMs)
  }
}

/** Returns whether a correct entry is at the path. Removes any other entry. */
async function keepIf(path: string, isCorrect: (found: Stats) => boolean | Promise<boolean>): Promise<boolean> {
  await maybeYield()
  const found = lstatSync(path, { throwIfNoEntry: false })
  if (found === undefined) return false
  if (await isCorrect(found)) return true
  await removeDirectory(path)
  return false
}

async function putFolder(path: string, mode: number, listed: ReadonlySet<string>): Promise<void> {
  if (!(await keepIf(path, found => found.isDirectory()))) mkdirSync(path)
  chmodSync(path, mode)
  for (const name of readdirSync(path)) if (!listed.has(join(path, name))) await removeDirectory(join(path, name))
}

async function putSymlink(path: string, target: string): Promise<void> {
  if (!(await keepIf(path, found => found.isSymbolicLink() && readlinkSync(path) === target))) symlinkSync(target, path)
}

async function putHardLink(path: string, file: string): Promise<void> {
  if (!(await keepIf(path, found => found.isFile() && found.ino === lstatSync(file).ino))) linkSync(file, path)
}

async function putFile(path: string, entry: FileEntry, folder: string): Promise<void> {
  if (entry.packed === undefined) await putHardLink(path, pathInside(folder, entry.path))
  else {
    const [pack, offset, bytes] = entry.packed
    const content = await readChunkAt(folder, { path: pack, offset, bytes })
    invariant(content !== undefined, `the verified file ${pack} has its whole length`)
    const isSame = async (found: Stats) =>
      found.isFile() && found.size === bytes && (await readFile(path)).equals(content)
    if (!(await keepIf(path, isSame))) await writeFile(path, content, { flag: 'wx', mode: 0o600 })
  }
  const found = lstatSync(path)
  // Both calls below would follow a link.
  invariant(found.isFile(), `${path} is an ordinary file`)
  if ((found.mode & 0o7777) !== entry.mode) chmodSync(path, entry.mode)
  if (entry.mtime !== undefined && found.mtimeMs !== entry.mtime * 1000) utimesSync(path, entry.mtime, entry.mtime)
}
