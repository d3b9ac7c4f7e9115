// A conversion in place leaves no old state behind. So the host keeps a checkpoint for `instar peer restore`: a copy of the database from
// the moment of the switch. Its table files are hard links, so it needs disk space only as the live database replaces those files.

import { readdir, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { ignoreMissingFile, invariant, type StateMeta } from '@instar/formats'
import { syncPath } from '@instar/disk'
import { copyDatabase } from '@instar/disk/level'

/** The folder of a state directory that holds its checkpoints, each under the `generation` of its retained state. */
export const checkpointsFolderName = 'checkpoints'

export function toCheckpointPath(directory: string, generation: number): string {
  // The author's code in a host could have forged the `meta` record.
  invariant(Number.isSafeInteger(generation), 'the name of a checkpoint stays in its folder')
  return join(directory, checkpointsFolderName, String(generation))
}

/** Creates a checkpoint that survives a power cut. Nothing may write to the database meanwhile. */
export async function createCheckpoint(directory: string, generation: number): Promise<void> {
  const path = toCheckpointPath(directory, generation)
  await rm(path, { recursive: true, force: true })
  await copyDatabase(directory, path)
  // LevelDB has synced the tables.
  const copied = (await readdir(path)).filter(name => !name.endsWith('.ldb')).map(name => join(path, name))
  await Promise.all([...copied, path, dirname(path), directory].map(each => syncPath(each)))
}

/** Deletes the checkpoints that the `meta` record does not list. That record must be on the disk. */
export async function deleteUnlistedCheckpoints(directory: string, { kept = [] }: StateMeta): Promise<void> {
  const folder = join(directory, checkpointsFolderName)
  for (const name of (await readdir(folder).catch(ignoreMissingFile)) ?? [])
    if (!kept.some(each => each.checkpoint !== undefined && String(each.generation) === name))
      await rm(join(folder, name), { recursive: true, force: true })
}
