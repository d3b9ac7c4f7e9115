import { mkdtemp } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

const prefix = 'instar-check-'

/**
 * Creates a folder for the states of a check. The caller must remove it. The folder is in memory if the system supports this and TMPDIR is
 * not set. On a disk, a check would need ten times as long, because LevelDB waits for the disk whenever it opens a database.
 */
export async function createScratchFolder(): Promise<string> {
  const inTmpdir = (): Promise<string> => mkdtemp(join(tmpdir(), prefix))
  if (process.platform !== 'linux' || process.env['TMPDIR'] !== undefined) return inTmpdir()
  // Fall back to the temp directory, because `/dev/shm` can be missing or read-only in a container.
  return mkdtemp(join('/dev/shm', prefix)).catch(inTmpdir)
}
