import { createReadStream, statSync } from 'node:fs'
import { mkdir, rename, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import { buffer } from 'node:stream/consumers'
import { InstarError, messageOf } from '@instar/formats'

/** Writes a temporary file and then renames it, so that an interrupted write leaves the old file intact. */
export async function writeAtomically(path: string, bytes: Uint8Array | string): Promise<void> {
  await mkdir(dirname(path), { recursive: true })
  await writeFile(`${path}.new`, bytes)
  await rename(`${path}.new`, path)
}

/** Reads a small file that the user has named. @throws InstarError BadInput */
export async function readInputFile(path: string, bytesMax = 64 * 1024): Promise<Buffer> {
  try {
    const bytes = await buffer(createReadStream(path, { end: bytesMax }))
    if (bytes.byteLength > bytesMax) throw new RangeError(`it has more than ${bytesMax} bytes`)
    return bytes
  } catch (cause) {
    throw new InstarError('BadInput', `${path} cannot be read: ${messageOf(cause)}.`, { detail: { path }, cause })
  }
}

/** Matches the file extension of a gzipped tar archive. */
export const archiveSuffixPattern = /\.(tar\.gz|tgz)$/

/** Whether a path is a folder or a tar archive. Such a path holds a program, whereas any other path is the module of a class. */
export function isFolderOrArchive(path: string): boolean {
  return archiveSuffixPattern.test(path) || isFolder(path)
}

/** Whether a folder exists at this path. */
export function isFolder(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() === true
}
