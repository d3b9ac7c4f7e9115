// Prepares the folder of a download. A file that the peer already has is not downloaded: it becomes a hard link if no program can write to
// it, and a copy otherwise. A hard link to an already verified file needs no further read, write or fsync.

import {
  chmodSync,
  constants,
  copyFileSync,
  existsSync,
  linkSync,
  mkdirSync,
  renameSync,
  writeFileSync,
  type Stats
} from 'node:fs'
import { copyFile, rm, statfs, symlink, truncate } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import {
  bundleChunkBytes,
  type BundleManifest,
  errorCodeOf,
  formatSize,
  imageTreePath,
  InstarError,
  type ManifestFile,
  totalBundleBytes
} from '@instar/formats'
import { syncFolderTree } from '@instar/disk'
import {
  fileModeOf,
  hashBundleBytes,
  isSingleChunkFile,
  listFileChunks,
  lstatOrUndefined,
  maybeYieldToEventLoop,
  readBundleChunk,
  resolveBundleFilePath,
  syncIoBytesMax,
  toRelativeLinkTarget,
  VerifiedFileCache
} from './bundle-folder.js'

/** A local file that a new bundle can use instead of downloading it. */
export interface ReusableLocalFile {
  readonly path: string
  /** Whether both bundles may share the file through a hard link. A program that can write to a shared file would damage both. */
  readonly mayShare?: () => boolean
  /** Whether the file is known to have the wanted content. */
  readonly isVerified?: (found: Stats) => boolean
}

/** Local files, by the path that they get in the new bundle. */
export type ReusableLocalFiles = ReadonlyMap<string, ReusableLocalFile>

/**
 * Finds the files in a folder that have the same path and size as a wanted file. Their content may still differ, so {@link prepareDownloadFolder}
 * copies and then verifies them. They are never hard-linked, because the folder's owner may overwrite them.
 */
export async function findFilesWithSamePathAndSize(
  folder: string,
  wanted: readonly ManifestFile[]
): Promise<ReusableLocalFiles> {
  const copies = new Map<string, ReusableLocalFile>()
  for (const file of wanted) {
    const path = join(folder, file.path)
    const found = await lstatOrUndefined(path)
    if (found?.isFile() === true && found.size === file.bytes) copies.set(file.path, { path })
  }
  return copies
}

/** The state of a download's files on disk. When the download ends, a file in `verified` is read again only if it has changed. */
export interface DownloadDiskState {
  /** One byte for each chunk, which is 1 if the chunk is on disk. */
  readonly held: Uint8Array
  readonly verified: VerifiedFileCache
  /**
   * Paths that differ from another path only in case or Unicode normalisation. Some file systems treat two such paths as one file, so
   * writing the second overwrites the first. The file's ctime may be too coarse to reveal that overwrite.
   */
  readonly ambiguous: ReadonlySet<string>
}

/** The disk space that must stay free for the running service while the peer downloads a program. */
const reservedDiskBytes = 16 * 1024 ** 2

/** Refuses to start downloading a program if the download would fill the disk. @throws InstarError DiskFull */
export async function assertDiskSpaceForBundle(folder: string, manifest: BundleManifest): Promise<void> {
  if (manifest.format === 1 || existsSync(join(folder, 'manifest.json'))) return
  const { bavail, bsize } = await statfs(dirname(folder))
  // Count an image's pack files (many files concatenated) twice, because the image's root file system holds a copy of each file in them.
  const files = manifest.files.filter(({ path }) => dirname(path) === dirname(imageTreePath))
  const neededBytes =
    totalBundleBytes(manifest) +
    totalBundleBytes({ ...manifest, files }) +
    manifest.files.length * bsize +
    reservedDiskBytes
  if (bavail * bsize >= neededBytes) return
  const needed = formatSize(neededBytes)
  throw new InstarError(
    'DiskFull',
    `The program's files need ${needed} of free space in the data directory: free some disk space.`
  )
}

/** Creates the folders and links of a download, and the files that need no download. Keeps the correct chunks that are already there. */
export async function prepareDownloadFolder(
  folder: string,
  manifest: BundleManifest,
  copies: ReusableLocalFiles
): Promise<DownloadDiskState> {
  const { files, links = [], folders = [] } = manifest
  const isContinued = existsSync(join(folder, 'files'))
  const isImage = files.some(({ path }) => path === imageTreePath)
  const parents = new Set([...files, ...links].map(({ path }) => path.slice(0, Math.max(0, path.lastIndexOf('/')))))
  for (const parent of [...parents, ...folders]) {
    await maybeYieldToEventLoop()
    mkdirSync(parent === '' ? join(folder, 'files') : resolveBundleFilePath(folder, parent), {
      recursive: true,
      mode: 0o700
    })
  }
  const held = new Uint8Array(files.reduce((sum, file) => sum + file.chunks.length, 0))
  const layout = { held, verified: new VerifiedFileCache(), ambiguous: findAmbiguousPaths(files) }
  const buffer = Buffer.allocUnsafe(bundleChunkBytes)
  let next = 0
  for (const file of files) {
    const ofFile = held.subarray(next, (next += file.chunks.length))
    const copy = copies.get(file.path)
    if (!isContinued && copy === undefined && file.bytes > 0) continue
    const [path, isAmbiguous] = [resolveBundleFilePath(folder, file.path), layout.ambiguous.has(file.path)]
    const isKept = isContinued && (await keepResumableFile(path, file, isImage))
    const shared =
      isKept || isAmbiguous || copy === undefined ? undefined : await maybeHardLink(copy, path, file, isImage)
    if (shared !== undefined && copy?.isVerified?.(shared) === true) {
      shared.nlink++
      layout.verified.add(file.path, shared)
      ofFile.fill(1)
      continue
    }
    const found =
      isKept || shared !== undefined || (await maybeCreateFile(copy, path, file))
        ? await lstatOrUndefined(path)
        : undefined
    if (found === undefined) continue
    // Truncate a file that is too long. Even a new copy can be too long, if its source was replaced during the copying.
    if (found.size > file.bytes) await truncate(path, file.bytes)
    try {
      for (const ref of listFileChunks(file)) {
        const bytes = await readBundleChunk(folder, ref, buffer.subarray(0, ref.bytes))
        if (bytes === undefined || hashBundleBytes(bytes) !== ref.sha256) continue
        ofFile[ref.chunk] = 1
        if (isSingleChunkFile(ref, file) && !isAmbiguous) layout.verified.add(file.path, found)
      }
    } catch (thrown) {
      if (errorCodeOf(thrown) !== 'EIO') throw thrown
      // Delete the unreadable file, so that the download creates a new one. Otherwise a bad sector in a hard-linked file would block every
      // later release.
      await rm(path)
      ofFile.fill(0)
    }
  }
  // Create symbolic links last and never in place of a folder, so that nothing is written through a link.
  for (const link of links) {
    await rm(resolveBundleFilePath(folder, link.path), { force: true })
    await symlink(toRelativeLinkTarget(link), resolveBundleFilePath(folder, link.path))
  }
  return layout
}

/** Replaces each of these files that is hard-linked with a private copy. Call it before changing a file, or the change would affect other bundles. */
export async function breakHardLinks(folder: string, files: readonly ManifestFile[]): Promise<void> {
  const temporary = join(folder, 'unshared')
  await rm(temporary, { recursive: true, force: true })
  const shared: string[] = []
  for (const file of files) {
    const path = resolveBundleFilePath(folder, file.path)
    const found = await lstatOrUndefined(path)
    if (found?.isFile() !== true || found.nlink === 1) continue
    if (shared.length === 0) mkdirSync(temporary, { mode: 0o700 })
    await cloneFile(path, join(temporary, String(shared.length)), file)
    shared.push(path)
  }
  if (shared.length === 0) return
  // A copy must be on disk before it replaces its file. Otherwise a power cut could damage a bundle that no other peer has.
  await syncFolderTree(temporary)
  for (const [index, path] of shared.entries()) {
    await maybeYieldToEventLoop()
    renameSync(join(temporary, String(index)), path)
  }
  await syncFolderTree(folder)
}

function findAmbiguousPaths(files: readonly ManifestFile[]): ReadonlySet<string> {
  const firstPaths = new Map<string, string>()
  const ambiguous = new Set<string>()
  for (const { path } of files) {
    const name = path.normalize().toLowerCase()
    const first = firstPaths.get(name)
    if (first === undefined) firstPaths.set(name, path)
    else ambiguous.add(first).add(path)
  }
  return ambiguous
}

/** Returns whether an interrupted download has left a regular file at the path. Removes any other kind of entry there. */
async function keepResumableFile(path: string, file: ManifestFile, isImage: boolean): Promise<boolean> {
  const found = await lstatOrUndefined(path)
  if (found === undefined) return false
  if (!found.isFile()) await rm(path, { recursive: true })
  // Do not change the mode of an image's hard-linked file, because a running image may depend on that mode.
  else if (!isImage || found.nlink === 1) chmodSync(path, fileModeOf(file))
  return found.isFile()
}

/**
 * Hard-links a local copy if that is allowed, and returns the stats that the file had before it was linked. The copy must have the wanted
 * file mode, except in a container image, whose modes are set when its root file system is built.
 */
async function maybeHardLink(
  copy: ReusableLocalFile,
  to: string,
  file: ManifestFile,
  isImage: boolean
): Promise<Stats | undefined> {
  const found = copy.mayShare === undefined || file.bytes === 0 ? undefined : await lstatOrUndefined(copy.path)
  if (found?.isFile() !== true || found.size !== file.bytes || copy.mayShare?.() !== true) return undefined
  if (!isImage && (found.mode & 0o777) !== fileModeOf(file)) return undefined
  try {
    linkSync(copy.path, to)
    return found
  } catch {
    // Some file systems have no hard links. The caller then copies the file instead. If the link failed because the disk is full, the copy
    // reports that error.
    return undefined
  }
}

/**
 * Creates the file if it is empty or if a local copy exists, and returns whether it was created. Any other file is created later, when its
 * first downloaded chunk is written.
 */
async function maybeCreateFile(copy: ReusableLocalFile | undefined, to: string, file: ManifestFile): Promise<boolean> {
  if (file.bytes === 0) {
    await maybeYieldToEventLoop()
    writeFileSync(to, '', { mode: fileModeOf(file) })
    return true
  }
  if (copy === undefined || (await lstatOrUndefined(copy.path))?.size !== file.bytes) return false
  try {
    await cloneFile(copy.path, to, file)
    return true
  } catch (thrown) {
    if (errorCodeOf(thrown) === 'ENOSPC') throw thrown
    // If a copy fails, the file is downloaded.
    return false
  }
}

/** Copies a file. Btrfs and XFS store its content only once, until one of the two files changes. */
async function cloneFile(from: string, to: string, file: ManifestFile): Promise<void> {
  if (file.bytes <= syncIoBytesMax) copyFileSync(from, to, constants.COPYFILE_FICLONE)
  else await copyFile(from, to, constants.COPYFILE_FICLONE)
  chmodSync(to, fileModeOf(file))
}
