import { open, readdir, type FileHandle } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as wait } from 'node:timers/promises'
import { fileDescriptorsMax } from '../file-descriptors.js'

// After a compaction, LevelDB deletes a dozen files while it holds the lock that every read and write needs. The file system takes some
// milliseconds to free each file, so all calls stall. Deleting a file that is still open only removes its name. The slow part then happens
// when this module closes the file, on another thread and without the lock.

const pollIntervalMs = 100
const openFilesMax = 1024

/**
 * Keeps the newest tables and logs of a database open until `signal` aborts, so that a compaction does not stall reads. Use it during
 * heavy writes. Resolves when all files are closed again, and never rejects.
 */
export async function keepDatabaseFilesOpen(
  { location }: { readonly location?: string | undefined },
  signal: AbortSignal
): Promise<void> {
  // A database in memory has no files.
  if (location === undefined) return
  const countMax = Math.min(openFilesMax, fileDescriptorsMax() / 4)
  const held = new Map<string, FileHandle | undefined>()
  const keepOnly = async (names: ReadonlySet<string>): Promise<void> => {
    for (const [name, file] of held) if (!names.has(name) && held.delete(name)) await file?.close().catch(ignore)
  }
  while (!signal.aborted) {
    const names = await listNewestFiles(location, countMax)
    for (const name of names) if (!held.has(name)) held.set(name, await open(join(location, name)).catch(ignore))
    await keepOnly(names)
    await wait(pollIntervalMs, undefined, { signal }).catch(ignore)
  }
  await keepOnly(new Set())
}

async function listNewestFiles(directory: string, countMax: number): Promise<ReadonlySet<string>> {
  const names = (await readdir(directory).catch(ignore)) ?? []
  // Closing the file LOCK would release LevelDB's lock on the database, so open only tables and logs.
  const files = names.filter(name => /^\d+\.(ldb|log)$/.test(name))
  return new Set(files.sort((a, b) => parseInt(b) - parseInt(a)).slice(0, countMax))
}

/** Swallows an error. That is safe here, because LevelDB merely takes longer to delete a file that this module failed to keep open. */
function ignore(): undefined {
  return undefined
}
