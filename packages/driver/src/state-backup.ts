import { join } from 'node:path'
import { symlinkSafeFs } from '@instar/disk'
import { copyDatabase } from '@instar/disk/level'
import { checkpointsFolderName, writeStateMarkerFile } from '@instar/simulator-runtime/peer'

/** Copies the database of a state directory, and its checkpoints, into an existing folder. Call it while no process writes to them. */
export async function copyStateDatabases(from: string, to: string): Promise<void> {
  await writeStateMarkerFile(to)
  await copyDatabase(from, to)
  for (const name of symlinkSafeFs.list(join(from, checkpointsFolderName))) {
    const path = join(checkpointsFolderName, name)
    await symlinkSafeFs.on(join(from, path), pinned => copyDatabase(pinned.toString(), join(to, path)))
  }
}
