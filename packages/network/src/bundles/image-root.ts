// Builds the root file system of a container image next to the files of its bundle. The root's files are hard links to the bundle's files.
// So the root takes almost no space, and verifying the bundle also verifies the root's contents. Two images share a file if it has the same
// mode and mtime in both.
//
// One idempotent tree walk builds, verifies and repairs the root, so a kill or a power cut needs no separate recovery. The walk visits each
// folder before its entries, and replaces any other entry that has the folder's name. So it never writes or deletes through a symbolic
// link.

import {
  chmodSync,
  linkSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
  type Stats
} from 'node:fs'
import { join } from 'node:path'
import {
  chunkBytes,
  imageEntriesOf,
  imageTreeBytesMax,
  imageTreePath,
  InstarError,
  invariant,
  parseImageTree,
  type ImageEntry,
  type Manifest
} from '@instar/core'
import { removeDirectory } from '@instar/disk'
import { maybeYield, pathInside, readChunkAt, readRange, type VerifiedFiles } from './bundle-folder.js'
import { unshareFiles } from './lay-out-files.js'
import { free } from './piece.js'

type FileEntry = Extract<ImageEntry, { kind: 'file' }>

/** Returns the path of an image's root file system inside the folder of its bundle. */
export function imageRootOf(folder: string): string {
  return join(folder, 'root')
}

/**
 * Builds or repairs an image's root file system, so that it matches the file tree of a bundle that has just been verified. Correct entries
 * stay untouched.
 * @param verified is updated with the new timestamps of the files
 * @throws InstarError BundleInvalid if the tree is not valid
 */
export async function buildImageRoot(folder: string, manifest: Manifest, verified: VerifiedFiles): Promise<void> {
  const size = manifest.files.find(each => each.path === imageTreePath)?.bytes ?? 0
  const bytes =
    (await readRange(pathInside(folder, imageTreePath), 0, Math.min(size, imageTreeBytesMax + 1))) ?? new Uint8Array()
  const tree = parseImageTree(bytes, manifest)
  if (tree.verdict !== 'accept')
    throw new InstarError('BundleInvalid', `The image's list of files is invalid (${tree.detail}): release it again.`)
  await fitFiles(folder, manifest, imageEntriesOf(bytes), verified)
  const [root, buffer] = [imageRootOf(folder), Buffer.allocUnsafe(chunkBytes)]
  const isListed = (path: string): boolean => tree.value.has(path.slice(root.length + 1))
  await putFolder(root, 0o755, isListed)
  for (const entry of imageEntriesOf(bytes)) {
    const path = `${root}/${entry.path}`
    if (entry.kind === 'folder') await putFolder(path, entry.mode, isListed)
    else if (entry.kind === 'symlink') await putSymlink(path, entry.target)
    else if (entry.kind === 'hardlink') await putHardLink(path, join(root, entry.target))
    else if (entry.packed === undefined) await putHardLink(path, pathInside(folder, entry.path))
    else await putPackedFile(path, entry, entry.packed, folder, buffer)
  }
  free(bytes)
}

/** Sets the mode and mtime of each file of the bundle to the values in the image's file tree. */
async function fitFiles(
  folder: string,
  { files }: Manifest,
  tree: Iterable<ImageEntry>,
  verified: VerifiedFiles
): Promise<void> {
  const shared = new Map<string, FileEntry>()
  for (const entry of tree) {
    if (entry.kind !== 'file' || entry.packed !== undefined) continue
    await maybeYield()
    const path = pathInside(folder, entry.path)
    const found = lstatSync(path)
    if (fits(found, entry)) continue
    if (found.nlink > 1) shared.set(entry.path, entry)
    else setModeAndTime(path, entry, found)
    // Record the changed timestamps. Otherwise the next start would read and verify all files again.
    if (found.nlink === 1 && verified.has(entry.path, found)) verified.add(entry.path, lstatSync(path))
  }
  // Copy hard-linked files before changing them, because another release may be running with the old mode or mtime.
  await unshareFiles(
    folder,
    files.filter(each => shared.has(each.path))
  )
  for (const entry of shared.values()) {
    await maybeYield()
    const path = pathInside(folder, entry.path)
    setModeAndTime(path, entry, lstatSync(path))
  }
}

function fits({ mode, mtimeMs }: Stats, entry: FileEntry): boolean {
  return (mode & 0o7777) === entry.mode && (entry.mtime === undefined || mtimeMs === entry.mtime * 1000)
}

function setModeAndTime(path: string, entry: FileEntry, found: Stats): void {
  // `chmodSync` and `utimesSync` would follow a symbolic link.
  invariant(found.isFile(), `${path} is an ordinary file`)
  chmodSync(path, entry.mode)
  if (entry.mtime !== undefined) utimesSync(path, entry.mtime, entry.mtime)
}

/** Returns whether a correct entry is at the path. Removes any other entry. */
async function keepIf(path: string, isCorrect: (found: Stats) => boolean): Promise<boolean> {
  await maybeYield()
  const found = lstatSync(path, { throwIfNoEntry: false })
  if (found === undefined) return false
  if (isCorrect(found)) return true
  await removeDirectory(path)
  return false
}

async function putFolder(path: string, mode: number, isListed: (path: string) => boolean): Promise<void> {
  if (!(await keepIf(path, found => found.isDirectory()))) mkdirSync(path)
  chmodSync(path, mode)
  for (const name of readdirSync(path)) if (!isListed(`${path}/${name}`)) await removeDirectory(join(path, name))
}

async function putSymlink(path: string, target: string): Promise<void> {
  if (!(await keepIf(path, found => found.isSymbolicLink() && readlinkSync(path) === target))) symlinkSync(target, path)
}

async function putHardLink(path: string, file: string): Promise<void> {
  if (!(await keepIf(path, found => found.isFile() && found.ino === lstatSync(file).ino))) linkSync(file, path)
}

async function putPackedFile(
  path: string,
  entry: FileEntry,
  [pack, offset, bytes]: NonNullable<FileEntry['packed']>,
  folder: string,
  buffer: Buffer
): Promise<void> {
  const into = bytes <= buffer.length ? buffer.subarray(0, bytes) : undefined
  const content = await readChunkAt(folder, { path: pack, offset, bytes }, into)
  invariant(content !== undefined, `the verified file ${pack} has its whole length`)
  const isSame = (found: Stats) => found.isFile() && found.size === bytes && readFileSync(path).equals(content)
  if (!(await keepIf(path, isSame))) writeFileSync(path, content, { flag: 'wx', mode: 0o600 })
  const found = lstatSync(path)
  if (!fits(found, entry)) setModeAndTime(path, entry, found)
}
