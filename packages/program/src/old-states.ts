// What happens to the files of states that are out of use. The record lists the states that the operator can restore, and marks those with
// writes that no other state has. Marked files are set aside. Files that the record does not name are deleted.

import type { OldState, StateMeta } from '@instar/core'
import { sizeOfFolder } from '@instar/disk'
import { dueToSetAside, oldStates, setAside, spacesOf, unmarkUnique } from '@instar/simulator-runtime/host'
import { storeOf } from './files/binding.js'
import { deleteOtherDirectories, directoryOf, setFilesAside } from './files/directories.js'
import type { ProgramJob } from './program-commands.js'
import { databasesOf } from './program-runner.js'
import type { StateRecord } from './state-record.js'

/** The generation numbers of the old states that must stay. */
type Stay = readonly number[] | 'all'

/** Whether `releaseStates` would change the record. */
export function hasStatesToRelease(meta: StateMeta, stay: Stay): boolean {
  return keptOf(meta, stay).length < (meta.kept?.length ?? 0) || dueToSetAside(meta).length > 0
}

/** Removes old states from the record, and sets those aside that have unique writes. The mark stays until the move is on the disk. */
export async function releaseStates(record: StateRecord, stay: Stay): Promise<void> {
  const { db, directory, signal } = record.init
  await record.replace({ ...record.meta, kept: keptOf(record.meta, stay) })
  for (const [space, version] of dueToSetAside(record.meta)) {
    await setFilesAside(directory, space, version)
    await setAside({ db, directory: storeOf(directory) }, space, version, signal)
    await record.replace(unmarkUnique(record.meta, space))
  }
}

/** Deletes the files and saved rows of all states that the record does not name. */
export async function deleteLeftOvers(job: ProgramJob, meta: StateMeta, signal: AbortSignal): Promise<void> {
  await deleteOtherDirectories(job.stateDirectory, spacesOf(meta), signal)
  if (signal.aborted) return
  await job.volumes?.tidy()
  await job.containers?.tidy()
  await databasesOf(job)?.dropUnused()
}

/** Lists the old states, with the size of their files. */
export function listOldStates(stateDirectory: string, meta: StateMeta): Promise<readonly OldState[]> {
  return oldStates(meta, ({ object }) => sizeOfFolder(directoryOf(stateDirectory, object)))
}

function keptOf({ kept = [] }: StateMeta, stay: Stay): NonNullable<StateMeta['kept']> {
  return kept.filter(each => stay === 'all' || stay.includes(each.generation))
}
