// Cleans up the files of states that are no longer in use. The state record lists the states that the operator can restore, and marks as
// unique those with writes that no other state has. The files of unique states are set aside. Files that the record does not name are
// deleted.

import type { OldState, StateMeta } from '@instar/core'
import { dueToSetAside, oldStates, setAside, spacesOf, unmarkUnique } from '@instar/simulator-runtime/host'
import { setFilesAsideOnce } from '../files/aside.js'
import { storeOf } from '../files/binding.js'
import { discardSnapshot, isLarge } from '../files/data-folder.js'
import { deduplicateAside } from '../files/deduplicate-aside.js'
import { deleteOtherDirectories, hasRoom, maybeDeleteBase, saveFingerprints } from '../files/snapshot-base.js'
import { sizesOfStates } from '../files/state-parts.js'
import type { ProgramJob, Environment } from '../launch/environment.js'
import { listPartDirectories } from '../launch/job.js'
import { databasesOf } from '../processes/program-runner.js'
import type { StateRecord } from './state-record.js'

/** The generation numbers of the old states that must stay. */
type Stay = readonly number[] | 'all'

/** How long a snapshot that a rehearsal has prepared is kept for the real switch. */
const preparedMsMax = 86_400_000

/** Whether `releaseStates` would change the record. */
export function hasStatesToRelease(meta: StateMeta, stay: Stay): boolean {
  return keptOf(meta, stay).length < (meta.kept?.length ?? 0) || dueToSetAside(meta).length > 0
}

/**
 * Removes old states from the record, and sets aside those with unique writes. A state stays marked as unique until its move has been
 * flushed to disk.
 */
export async function releaseStates(environment: Environment, record: StateRecord, stay: Stay): Promise<void> {
  const { db, directory, signal } = record.init
  await record.replace({ ...record.meta, kept: keptOf(record.meta, stay) })
  await setDueFilesAside(environment, record.meta, signal)
  for (const [space, version] of dueToSetAside(record.meta)) {
    await setAside({ db, directory: storeOf(directory) }, space, version, signal)
    await record.replace(unmarkUnique(record.meta, space))
  }
}

/** Sets aside the files of unused states with unique writes, in the data folder and in all volumes (R24). It is idempotent. */
export async function setDueFilesAside(environment: Environment, meta: StateMeta, signal: AbortSignal): Promise<void> {
  for (const [space, version] of dueToSetAside(meta)) {
    await setFilesAsideOnce(environment.stateDirectory, space, version, signal)
    await environment.volumes?.setAside(space, version, signal)
  }
}

/**
 * Deletes the files and database dumps of all states that the record does not name. Also sets aside the files of unused states with unique
 * writes.
 */
export async function deleteLeftOvers(job: ProgramJob, meta: StateMeta, signal: AbortSignal): Promise<void> {
  await deleteOtherDirectories(job.stateDirectory, spacesOf(meta), signal)
  if (signal.aborted) return
  await job.volumes?.tidy(spacesOf(meta), signal)
  for (const each of listPartDirectories(job)) await maybeDeleteBase(each)
  await job.containers?.tidy()
  await databasesOf(job)?.dropUnused()
  await setDueFilesAside(job, meta, signal)
  for (const each of listPartDirectories(job)) await deduplicateAside(each, signal)
}

/** Deletes the copies that only speed up the next upgrade, if they are old, if disk space is short, or if the operator requests it. */
export async function deleteSpareCopies(environment: Environment, isAsked: boolean): Promise<void> {
  for (const each of listPartDirectories(environment)) {
    await discardSnapshot(each, isAsked || !(await hasRoom(each)) ? 0 : preparedMsMax)
    await maybeDeleteBase(each, !isAsked)
  }
}

/**
 * Saves the file fingerprints of large folders, so that the peer need not read those folders again after its next start. No program may run
 * afterwards.
 */
export async function saveAllFingerprints(environment: Environment): Promise<void> {
  for (const each of listPartDirectories(environment)) if (await isLarge(each)) await saveFingerprints(each)
}

/** Lists the old states, each with the total size of its folders and dumps (R26). A file that several states share counts for the newest of them. */
export async function listOldStates(environment: Environment, meta: StateMeta): Promise<readonly OldState[]> {
  const spaces = (meta.kept ?? []).toSorted((a, b) => b.generation - a.generation).map(each => each.spaces.object)
  const sizes = await sizesOfStates(listPartDirectories(environment), environment.databases, spaces)
  return oldStates(meta, ({ object }) => Promise.resolve(sizes[spaces.indexOf(object)] ?? 0))
}

function keptOf({ kept = [] }: StateMeta, stay: Stay): NonNullable<StateMeta['kept']> {
  return kept.filter(each => stay === 'all' || stay.includes(each.generation))
}
