import { chmodSync, constants, copyFileSync, existsSync, linkSync, mkdirSync, renameSync, writeFileSync } from 'node:fs'
import { copyFile, rm, statfs, symlink, truncate } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { bundleBytes, errorCodeOf, InstarError, type Manifest, type ManifestFile, sizeWords } from '@instar/core'
import { syncTree } from '@instar/disk'
import {
  chunksOf,
  isWholeFile,
  linkText,
  maybeYield,
  modeOf,
  smallBytesMax,
  statOf,
  pathInside,
  readChunkAt,
  sha256,
  type ChunkRef,
  type VerifiedFiles
} from './bundle-folder.js'

/** A local file that a new bundle can use instead of downloading it. */
export interface LocalCopy {
  readonly path: string
  /** Whether both bundles may share the file through a hard link. A running program could change a shared file, and damage both. */
  readonly mayShare?: () => boolean
}

/** Local files, by their hash. */
export type LocalCopies = ReadonlyMap<string, LocalCopy>

/**
 * Finds the files in a folder that have the path and the size of a wanted file. Their content is only a guess, which {@link layOutFiles}
 * verifies in its own copy. They are never shared, because the folder's owner may overwrite them.
 */
export async function findSimilarFiles(folder: string, wanted: readonly ManifestFile[]): Promise<LocalCopies> {
  const copies = new Map<string, LocalCopy>()
  for (const file of wanted) {
    const path = join(folder, file.path)
    const found = await statOf(path)
    if (found?.isFile() === true && found.size === file.bytes) copies.set(file.sha256, { path })
  }
  return copies
}

/** The chunks that a download still needs, by path and chunk number. A complete file has no entry. */
type MissingChunks = Map<string, Map<number, ChunkRef>>

/** The files of a download. A file in `verified` is read again at the end only if it has changed. */
export interface Layout {
  readonly missing: MissingChunks
  readonly verified: VerifiedFiles
}

/** The disk space that must stay free for the running service while the peer downloads a program. */
const spareBytes = 16 * 1024 ** 2

/** Refuses to start downloading a program if the download would fill the disk. @throws InstarError DiskFull */
export async function assertRoom(folder: string, manifest: Manifest): Promise<void> {
  if (manifest.format === 1 || existsSync(join(folder, 'manifest.json'))) return
  const { bavail, bsize } = await statfs(dirname(folder))
  const neededBytes = bundleBytes(manifest) + manifest.files.length * bsize + spareBytes
  if (bavail * bsize >= neededBytes) return
  const needed = sizeWords(neededBytes)
  throw new InstarError(
    'DiskFull',
    `The program's files need ${needed} of free space in the data directory: free some disk space.`
  )
}

/** Creates the folders and links of a download, and the files that need no download. Keeps the correct chunks that are already there, and returns the missing ones. */
export async function layOutFiles(folder: string, manifest: Manifest, copies: LocalCopies): Promise<Layout> {
  const { files, links = [], folders = [] } = manifest
  const isContinued = existsSync(join(folder, 'files'))
  const parents = [...files, ...links].map(({ path }) => dirname(pathInside(folder, path)))
  for (const parent of new Set([...parents, ...folders.map(path => pathInside(folder, path))])) {
    await maybeYield()
    mkdirSync(parent, { recursive: true, mode: 0o700 })
  }
  const missing: MissingChunks = new Map(files.map(({ path }) => [path, new Map<number, ChunkRef>()]))
  const verified: VerifiedFiles = new Map()
  for (const file of files) {
    const [path, copy] = [pathInside(folder, file.path), copies.get(file.sha256)]
    const mayHaveContent = isContinued || copy !== undefined || file.bytes === 0
    const found = mayHaveContent && (await prepareFile(path, file, copy)) ? await statOf(path) : undefined
    // A new copy can be too long as well, if its source was replaced at that moment.
    if (found !== undefined && found.size > file.bytes) await truncate(path, file.bytes)
    for (const ref of chunksOf(file)) {
      const bytes = found && (await readChunkAt(folder, ref))
      if (found === undefined || bytes === undefined || sha256(bytes) !== ref.sha256)
        missing.get(file.path)?.set(ref.chunk, ref)
      else if (isWholeFile(ref, file)) verified.set(file.path, found.ctimeMs)
    }
    if (missing.get(file.path)?.size === 0) missing.delete(file.path)
  }
  // Create symbolic links last and never in place of a folder, so that nothing is written through a link.
  for (const link of links) {
    await rm(pathInside(folder, link.path), { force: true })
    await symlink(linkText(link), pathInside(folder, link.path))
  }
  return { missing, verified }
}

/** Gives a bundle its own copy of each file that it shares with another bundle. A program may run only in such a bundle. */
export async function unshareFiles(folder: string, { files }: Manifest): Promise<void> {
  const temporary = join(folder, 'unshared')
  await rm(temporary, { recursive: true, force: true })
  const shared: string[] = []
  for (const file of files) {
    const path = pathInside(folder, file.path)
    const found = await statOf(path)
    if (found?.isFile() !== true || found.nlink === 1) continue
    if (shared.length === 0) mkdirSync(temporary, { mode: 0o700 })
    await cloneFile(path, join(temporary, String(shared.length)), file)
    shared.push(path)
  }
  if (shared.length === 0) return
  // A copy must be on disk before it replaces its file. Otherwise a power cut could damage a bundle that no other peer has.
  await syncTree(temporary)
  for (const [index, path] of shared.entries()) {
    await maybeYield()
    renameSync(join(temporary, String(index)), path)
  }
  await syncTree(folder)
}

/** Returns whether the file exists now, with its mode. Otherwise its first chunk will create it. */
async function prepareFile(path: string, file: ManifestFile, copy: LocalCopy | undefined): Promise<boolean> {
  const found = await statOf(path)
  if (found?.isFile() === true) {
    chmodSync(path, modeOf(file))
    return true
  }
  if (found !== undefined) await rm(path, { recursive: true })
  if (file.bytes > 0) return copy !== undefined && maybeCopy(copy, path, file)
  writeFileSync(path, '', { mode: modeOf(file) })
  return true
}

async function maybeCopy({ path: from, mayShare }: LocalCopy, to: string, file: ManifestFile): Promise<boolean> {
  const found = await statOf(from)
  if (found?.size !== file.bytes) return false
  try {
    if ((found.mode & 0o777) === modeOf(file) && mayShare?.() === true) linkSync(from, to)
    else await cloneFile(from, to, file)
    return true
  } catch (thrown) {
    if (errorCodeOf(thrown) === 'ENOSPC') throw thrown
    // Some file systems have no hard links. If a copy fails too, the file is downloaded.
    return mayShare !== undefined && maybeCopy({ path: from }, to, file)
  }
}

/** Copies a file. Btrfs and XFS store its content only once, until one of the two files changes. */
async function cloneFile(from: string, to: string, file: ManifestFile): Promise<void> {
  if (file.bytes <= smallBytesMax) copyFileSync(from, to, constants.COPYFILE_FICLONE)
  else await copyFile(from, to, constants.COPYFILE_FICLONE)
  chmodSync(to, modeOf(file))
}
