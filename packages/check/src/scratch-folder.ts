import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const prefix = 'instar-check-'

/**
 * Creates a folder for the states of a check. The caller must remove the folder. If TMPDIR is not set, the folder is in memory where the
 * system supports that. On a disk, a check would take ten times as long, because LevelDB syncs whenever it opens a database.
 */
export async function createScratchFolder(): Promise<string> {
  const inTmpdir = (): Promise<string> => mkdtemp(join(tmpdir(), prefix))
  if (process.platform !== 'linux' || process.env['TMPDIR'] !== undefined) return inTmpdir()
  // Fall back to the temp directory, because `/dev/shm` can be missing or read-only in a container.
  return mkdtemp(join('/dev/shm', prefix)).catch(inTmpdir)
}
