import { lstatSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { errorCodeOf } from '@instar/formats'

/**
 * Returns the disk space of all files below a folder. A file with several hard links counts once. Files may disappear meanwhile.
 * @param skippedName files and folders with this name do not count
 */
export function measureFolderBytes(folder: string, skippedName?: string): number {
  const bytesByInode = new Map<number, number>()
  const visit = (path: string): void => {
    try {
      const stats = lstatSync(path)
      if (!stats.isDirectory()) bytesByInode.set(stats.ino, stats.blocks * 512)
      else for (const name of readdirSync(path)) if (name !== skippedName) visit(join(path, name))
    } catch (thrown) {
      if (errorCodeOf(thrown) !== 'ENOENT') throw thrown
    }
  }
  visit(folder)
  return [...bytesByInode.values()].reduce((sum, bytes) => sum + bytes, 0)
}
