import { lstatSync } from 'node:fs'
import { opendir } from 'node:fs/promises'
import { join } from 'node:path'
import { errorCodeOf } from '@instar/formats'
import { getFileHelperOrRethrow } from './file-helper.js'

/**
 * Returns the total size of all files in a folder and its subfolders. The holes of sparse files do not count, and a file with several hard
 * links counts once. Files that are created or deleted during the scan may or may not be included.
 */
export async function measureFolderBytes(path: string): Promise<number> {
  return (await measureFolderBytesWithinBudget(path, { left: Infinity })) ?? 0
}

/**
 * Like {@link measureFolderBytes}, but returns undefined if there are more files than `budget.left`, because counting them would take too long.
 * `seen` collects the inodes of files with several hard links.
 */
export async function measureFolderBytesWithinBudget(
  path: string,
  budget: { left: number },
  seen = new Set<number>()
): Promise<number | undefined> {
  let bytes = 0
  try {
    // Measure each file synchronously, which is several times faster. The event loop still runs between batches of directory entries.
    for await (const each of await opendir(path, { bufferSize: 256 })) {
      if (--budget.left < 0) return undefined
      const inside = join(path, each.name)
      const size = each.isDirectory()
        ? await measureFolderBytesWithinBudget(inside, budget, seen)
        : measureFileBytes(inside, seen)
      if (size === undefined) return undefined
      bytes += size
    }
  } catch (error) {
    // The folder does not exist, or was deleted in the meantime.
    if (errorCodeOf(error) !== 'ENOENT')
      return getFileHelperOrRethrow(error).call('measureFolderBytesWithinBudget', path, budget)
  }
  return bytes
}

function measureFileBytes(path: string, seen: Set<number>): number {
  const found = lstatSync(path, { throwIfNoEntry: false })
  if (found === undefined || seen.has(found.ino)) return 0
  if (found.nlink > 1) seen.add(found.ino)
  return Math.min(found.size, found.blocks * 512)
}
