import { open, rename, rm, type FileHandle } from 'node:fs/promises'
import { dirname } from 'node:path'
import { closing } from '@instar/core'

/** Writes all bytes at the current position, and waits until they are on disk. */
export async function writeAllSynced(file: FileHandle, bytes: Uint8Array): Promise<void> {
  await file.writeFile(bytes)
  await file.datasync()
}

/** Runs fsync on a directory. Otherwise a power cut could undo the creation or renaming of a file in it. */
export async function syncDirectory(path: string): Promise<void> {
  await closing(await open(path, 'r'), handle => handle.sync())
}

/**
 * Replaces a small file in one atomic step. After a crash, the file has either the old or the new content. After an error, it has the old
 * content.
 */
export async function replaceFile(path: string, bytes: Uint8Array, mode: number): Promise<void> {
  const temporary = `${path}.new`
  const file = await open(temporary, 'w', mode)
  try {
    await closing(file, () => writeAllSynced(file, bytes))
    await rename(temporary, path)
  } catch (thrown) {
    // Ignore a failed cleanup, because the original error is more useful.
    await rm(temporary, { force: true }).catch(() => undefined)
    throw thrown
  }
  await syncDirectory(dirname(path))
}
