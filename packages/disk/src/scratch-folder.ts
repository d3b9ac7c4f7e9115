import { randomBytes } from 'node:crypto'
import { mkdir, chmod, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { onDisk } from './disk-errors.js'
import { errorCodeOf } from '@instar/core'

/**
 * Manages the temporary folders of rehearsals. A folder counts as in use until its rehearsal removes it, however old it is. The cleanup may
 * delete all other folders.
 */
export class ScratchFolder {
  readonly #inUse = new Set<string>()
  readonly directory: string

  /** @param directory - the folder for all temporary folders. It must exist. */
  constructor(directory: string) {
    this.directory = directory
  }

  /** Creates a folder with a unique name. @throws InstarError DiskFull, DataDirectoryDamaged */
  async make(prefix: string): Promise<string> {
    const name = `${prefix}${randomBytes(6).toString('hex')}`
    const path = join(this.directory, name)
    // Mark the folder as in use before creating it, so that a concurrent cleanup cannot delete it.
    this.#inUse.add(name)
    try {
      await onDisk(this.directory, () => mkdir(path, { mode: 0o700 }))
      return path
    } catch (thrown) {
      this.#inUse.delete(name)
      throw thrown
    }
  }

  /** Removes a folder, and rejects if some files remain. Either way, the folder is no longer marked as in use. */
  async remove(path: string): Promise<void> {
    try {
      await removeDirectory(path)
    } finally {
      this.#inUse.delete(path.slice(this.directory.length + 1))
    }
  }

  isInUse(name: string): boolean {
    return this.#inUse.has(name)
  }
}

/** Deletes a directory, even if a class or a program has write-protected some of its folders. */
export async function removeDirectory(path: string | Buffer): Promise<void> {
  try {
    await rm(path, { recursive: true, force: true })
  } catch (error) {
    if (errorCodeOf(error) !== 'EACCES') throw error
    await makeWritable(path.toString())
    await rm(path, { recursive: true, force: true })
  }
}

async function makeWritable(path: string): Promise<void> {
  try {
    await chmod(path, 0o700)
    for (const each of await readdir(path, { withFileTypes: true }))
      if (each.isDirectory()) await makeWritable(join(path, each.name))
  } catch (error) {
    // Ignore a missing folder: an `rm` that has failed may still be deleting other folders in the background.
    if (errorCodeOf(error) !== 'ENOENT') throw error
  }
}
