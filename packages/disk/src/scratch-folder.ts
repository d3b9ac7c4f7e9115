import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { translateDiskErrors } from './disk-errors.js'
import { symlinkSafeFs } from './symlink-safe-fs.js'

/** The suffix of every temporary folder's name. The authors' code may write anywhere inside such a folder. */
export const scratchSuffix = '.instar-scratch'

/**
 * Manages the temporary folders of rehearsals. A folder counts as in use until its rehearsal removes it, however old it is. The cleanup may
 * delete all other folders.
 */
export class ScratchFolderManager {
  readonly #inUse = new Set<string>()
  readonly directory: string

  /** @param directory - the folder for all temporary folders. Its path must contain no link. */
  constructor(directory: string) {
    this.directory = directory
  }

  /** Creates a folder with a unique name. @throws InstarError DiskFull, DataDirectoryDamaged */
  async make(prefix: string): Promise<string> {
    const name = `${prefix}${randomBytes(6).toString('hex')}${scratchSuffix}`
    const path = join(this.directory, name)
    // Mark the folder as in use before creating it, so that a concurrent cleanup cannot delete it.
    this.#inUse.add(name)
    try {
      await translateDiskErrors(this.directory, () => symlinkSafeFs.makeFolder(path))
      return path
    } catch (thrown) {
      this.#inUse.delete(name)
      throw thrown
    }
  }

  /** Removes a folder, and rejects if some files remain. Either way, the folder is no longer marked as in use. */
  async remove(path: string): Promise<void> {
    try {
      await symlinkSafeFs.remove(path)
    } finally {
      this.#inUse.delete(path.slice(this.directory.length + 1))
    }
  }

  isInUse(name: string): boolean {
    return this.#inUse.has(name)
  }
}
