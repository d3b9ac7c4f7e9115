import { statSync } from 'node:fs'
import { mkdir, rename, writeFile } from 'node:fs/promises'
import { dirname } from 'node:path'

/** Writes a temporary file and then renames it, so that an interrupted write leaves the old file intact. */
export async function writeAtomically(path: string, bytes: Uint8Array | string): Promise<void> {
  await mkdir(dirname(path), { recursive: true })
  await writeFile(`${path}.new`, bytes)
  await rename(`${path}.new`, path)
}

/** Matches the end of an archive's name. */
export const archiveSuffix = /\.(tar\.gz|tgz)$/

/** Whether a path names the files of a program rather than a module. */
export function isFolderOrArchive(path: string): boolean {
  return archiveSuffix.test(path) || isFolder(path)
}

/** Whether a folder exists at this path. */
export function isFolder(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() === true
}
