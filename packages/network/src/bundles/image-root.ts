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
  bundleChunkBytes,
  imageTreeBytesMax,
  imageTreePath,
  InstarError,
  invariant,
  iterateImageEntries,
  parseImageTree,
  type BundleManifest,
  type ImageEntry
} from '@instar/formats'
import { removeDirectory } from '@instar/disk'
import {
  maybeYieldToEventLoop,
  readBundleChunk,
  readFileRange,
  resolveBundleFilePath,
  type VerifiedFileCache
} from './bundle-folder.js'
import { breakHardLinks } from './prepare-download.js'
import { freeLargeBuffer } from './piece.js'

type FileEntry = Extract<ImageEntry, { kind: 'file' }>

/** Returns the path of an image's root file system inside the folder of its bundle. */
export function imageRootPath(folder: string): string {
  return join(folder, 'root')
}

/**
 * Builds or repairs an image's root file system, so that it matches the file tree of a bundle that has just been verified. Correct entries
 * stay untouched.
 * @param verified is updated with the new timestamps of the files
 * @throws InstarError BundleInvalid if the tree is not valid
 */
export async function buildImageRoot(
  folder: string,
  manifest: BundleManifest,
  verified: VerifiedFileCache
): Promise<void> {
  const size = manifest.files.find(each => each.path === imageTreePath)?.bytes ?? 0
  const bytes =
    (await readFileRange(resolveBundleFilePath(folder, imageTreePath), 0, Math.min(size, imageTreeBytesMax + 1))) ??
    new Uint8Array()
  const tree = parseImageTree(bytes, manifest)
  if (tree.verdict !== 'accept')
    throw new InstarError('BundleInvalid', `The image's list of files is invalid (${tree.detail}): release it again.`)
  await applyModesAndTimes(folder, manifest, iterateImageEntries(bytes), verified)
  const [root, buffer] = [imageRootPath(folder), Buffer.allocUnsafe(bundleChunkBytes)]
  const isListed = (path: string): boolean => tree.value.has(path.slice(root.length + 1))
  await ensureFolder(root, 0o755, isListed)
  for (const entry of iterateImageEntries(bytes)) {
    const path = `${root}/${entry.path}`
    if (entry.kind === 'folder') await ensureFolder(path, entry.mode, isListed)
    else if (entry.kind === 'symlink') await ensureSymlink(path, entry.target)
    else if (entry.kind === 'hardlink') await ensureHardLink(path, join(root, entry.target))
    else if (entry.packed === undefined) await ensureHardLink(path, resolveBundleFilePath(folder, entry.path))
    else await ensurePackedFile(path, entry, entry.packed, folder, buffer)
  }
  freeLargeBuffer(bytes)
}

/** Sets the mode and mtime of each file of the bundle to the values in the image's file tree. */
async function applyModesAndTimes(
  folder: string,
  { files }: BundleManifest,
  tree: Iterable<ImageEntry>,
  verified: VerifiedFileCache
): Promise<void> {
  const shared = new Map<string, FileEntry>()
  for (const entry of tree) {
    if (entry.kind !== 'file' || entry.packed !== undefined) continue
    await maybeYieldToEventLoop()
    const path = resolveBundleFilePath(folder, entry.path)
    const found = lstatSync(path)
    if (hasModeAndTime(found, entry)) continue
    if (found.nlink > 1) shared.set(entry.path, entry)
    else setModeAndTime(path, entry, found)
    // Record the changed timestamps. Otherwise the next start would read and verify all files again.
    if (found.nlink === 1 && verified.has(entry.path, found)) verified.add(entry.path, lstatSync(path))
  }
  // Copy hard-linked files before changing them, because another release may be running with the old mode or mtime.
  await breakHardLinks(
    folder,
    files.filter(each => shared.has(each.path))
  )
  for (const entry of shared.values()) {
    await maybeYieldToEventLoop()
    const path = resolveBundleFilePath(folder, entry.path)
    setModeAndTime(path, entry, lstatSync(path))
  }
}

function hasModeAndTime({ mode, mtimeMs }: Stats, entry: FileEntry): boolean {
  return (mode & 0o7777) === entry.mode && (entry.mtime === undefined || mtimeMs === entry.mtime * 1000)
}

function setModeAndTime(path: string, entry: FileEntry, found: Stats): void {
  // `chmodSync` and `utimesSync` would follow a symbolic link.
  invariant(found.isFile(), `${path} is an ordinary file`)
  chmodSync(path, entry.mode)
  if (entry.mtime !== undefined) utimesSync(path, entry.mtime, entry.mtime)
}

/** Returns whether a correct entry is at the path. Removes any other entry. */
async function keepOrRemoveEntry(path: string, isCorrect: (found: Stats) => boolean): Promise<boolean> {
  await maybeYieldToEventLoop()
  const found = lstatSync(path, { throwIfNoEntry: false })
  if (found === undefined) return false
  if (isCorrect(found)) return true
  await removeDirectory(path)
  return false
}

async function ensureFolder(path: string, mode: number, isListed: (path: string) => boolean): Promise<void> {
  if (!(await keepOrRemoveEntry(path, found => found.isDirectory()))) mkdirSync(path)
  chmodSync(path, mode)
  for (const name of readdirSync(path)) if (!isListed(`${path}/${name}`)) await removeDirectory(join(path, name))
}

async function ensureSymlink(path: string, target: string): Promise<void> {
  if (!(await keepOrRemoveEntry(path, found => found.isSymbolicLink() && readlinkSync(path) === target)))
    symlinkSync(target, path)
}

async function ensureHardLink(path: string, file: string): Promise<void> {
  if (!(await keepOrRemoveEntry(path, found => found.isFile() && found.ino === lstatSync(file).ino)))
    linkSync(file, path)
}

async function ensurePackedFile(
  path: string,
  entry: FileEntry,
  [pack, offset, bytes]: NonNullable<FileEntry['packed']>,
  folder: string,
  buffer: Buffer
): Promise<void> {
  const into = bytes <= buffer.length ? buffer.subarray(0, bytes) : undefined
  const content = await readBundleChunk(folder, { path: pack, offset, bytes }, into)
  invariant(content !== undefined, `the verified file ${pack} has its whole length`)
  const isSame = (found: Stats) => found.isFile() && found.size === bytes && readFileSync(path).equals(content)
  if (!(await keepOrRemoveEntry(path, isSame))) writeFileSync(path, content, { flag: 'wx', mode: 0o600 })
  const found = lstatSync(path)
  if (!hasModeAndTime(found, entry)) setModeAndTime(path, entry, found)
}
