import { constants, existsSync } from 'node:fs'
import { chmod, copyFile, lstat, mkdir, open, rm, statfs, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { bundleBytes, errorCodeOf, InstarError, type Manifest, type ManifestFile, sizeWords } from '@instar/core'
import { chunksOf, forEachFile, linkText, pathInside, readChunkAt, sha256, type ChunkRef } from './bundle-folder.js'

/** Paths of local files, keyed by file hash. A new bundle can copy these files instead of downloading them. */
export type LocalCopies = ReadonlyMap<string, string>

/** The chunks that a download still needs, by path and chunk number. A complete file has no entry. */
export type MissingChunks = Map<string, Map<number, ChunkRef>>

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

/** Creates all folders, files and links of a download. Keeps the correct chunks that are already there, and returns the missing ones. */
export async function layOutFiles(folder: string, manifest: Manifest, copies: LocalCopies): Promise<MissingChunks> {
  const { files, links = [] } = manifest
  for (const parent of new Set([...files, ...links].map(({ path }) => dirname(pathInside(folder, path)))))
    await mkdir(parent, { recursive: true, mode: 0o700 })
  const missing: MissingChunks = new Map(files.map(({ path }) => [path, new Map<number, ChunkRef>()]))
  await forEachFile(files, async file => {
    const hasContent = await createFile(pathInside(folder, file.path), file, copies.get(file.sha256))
    for (const ref of chunksOf(file)) {
      const bytes = hasContent ? await readChunkAt(folder, ref) : undefined
      if (bytes === undefined || sha256(bytes) !== ref.sha256) missing.get(file.path)?.set(ref.chunk, ref)
    }
    if (missing.get(file.path)?.size === 0) missing.delete(file.path)
  })
  // Create symbolic links last and never in place of a folder, so that nothing is written through a link.
  for (const link of links) {
    await rm(pathInside(folder, link.path), { force: true })
    await symlink(linkText(link), pathInside(folder, link.path))
  }
  return missing
}

/**
 * Sets a file's mode and extends it to its full size, so that chunks can be written in any order. Returns whether the file may already have
 * content.
 */
async function createFile(
  path: string,
  { bytes, executable }: ManifestFile,
  copy: string | undefined
): Promise<boolean> {
  const mode = executable === true ? 0o700 : 0o600
  const found = await lstat(path).catch(() => undefined)
  if (found?.isFile() === false) await rm(path, { recursive: true })
  const hasContent = found?.isFile() === true || (copy !== undefined && (await maybeCopy(copy, path)))
  if (hasContent) await chmod(path, mode)
  // Linux refuses to open a running executable for writing, and a bundle can be repaired while its program runs.
  if (found?.isFile() === true && found.size === bytes) return true
  const file = await open(path, 'a', mode)
  await file.truncate(bytes).finally(() => file.close())
  return hasContent
}

/**
 * Copies the file instead of hard-linking it. With a link, a program that changed the file would also damage the older version's bundle. A
 * rollback needs that bundle intact.
 */
async function maybeCopy(from: string, to: string): Promise<boolean> {
  try {
    await copyFile(from, to, constants.COPYFILE_FICLONE)
    return true
  } catch (thrown) {
    if (errorCodeOf(thrown) === 'ENOSPC') throw thrown
    // The bundle to copy from is unreadable or has just been removed. The file will be downloaded instead.
    return false
  }
}
