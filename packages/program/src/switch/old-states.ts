// Cleans up the files of states that are no longer in use. The state record lists the states that the operator can restore, and marks as
// unique those with writes that no other state has. The files of unique states are set aside. Files that the record does not name are
// deleted.

import type { OldState, StateMeta } from '@instar/core'
import {
  collectReferencedKeySpaces,
  exportStateToAsideFolder,
  listOldStatesWithSizes,
  listStatesToSetAside,
  unmarkUniqueWrites
} from '@instar/simulator-runtime/host'
import { setFilesAsideDeduplicated } from '../files/aside.js'
import { snapshotStoreOf } from '../files/binding.js'
import { discardSnapshot, isDataFolderLarge } from '../files/data-folder.js'
import { deduplicateAside } from '../files/deduplicate-aside.js'
import {
  deleteUnreferencedSnapshots,
  hasSpaceForSnapshotBase,
  maybeDeleteSnapshotBase,
  saveFingerprints
} from '../files/snapshot-base.js'
import { measureStateSizes } from '../files/state-parts.js'
import type { ProgramEnvironment, ProgramJob } from '../launch/environment.js'
import { listPartDirectories } from '../launch/job.js'
import { createJobDatabases } from '../processes/program-runner.js'
import type { StateRecord } from './state-record.js'

/** The generation numbers of the old states that must stay. */
type RetainedGenerations = readonly number[] | 'all'

/** How long a snapshot that a rehearsal has prepared is kept for the real switch. */
const preparedSnapshotTtlMs = 86_400_000

/** Whether `pruneOldStates` would change the record. */
export function hasStatesToPrune(meta: StateMeta, stay: RetainedGenerations): boolean {
  return selectRetainedStates(meta, stay).length < (meta.kept?.length ?? 0) || listStatesToSetAside(meta).length > 0
}

/**
 * Removes old states from the record, and sets aside those with unique writes. A state stays marked as unique until its move has been
 * flushed to disk.
 */
export async function pruneOldStates(
  environment: ProgramEnvironment,
  record: StateRecord,
  stay: RetainedGenerations
): Promise<void> {
  const { db, directory, signal } = record.init
  await record.replace({ ...record.meta, kept: selectRetainedStates(record.meta, stay) })
  await setUniqueFilesAside(environment, record.meta, signal)
  for (const [space, version] of listStatesToSetAside(record.meta)) {
    await exportStateToAsideFolder({ db, directory: snapshotStoreOf(directory) }, space, version, signal)
    await record.replace(unmarkUniqueWrites(record.meta, space))
  }
}

/** Sets aside the files of unused states with unique writes, in the data folder and in all volumes (R24). It is idempotent. */
export async function setUniqueFilesAside(
  environment: ProgramEnvironment,
  meta: StateMeta,
  signal: AbortSignal
): Promise<void> {
  for (const [space, version] of listStatesToSetAside(meta)) {
    await setFilesAsideDeduplicated(environment.stateDirectory, space, version, signal)
    await environment.volumes?.setAside(space, version, signal)
  }
}

/**
 * Deletes the files and database dumps of all states that the record does not name. Also sets aside the files of unused states with unique
 * writes.
 */
export async function deleteUnusedStateFiles(job: ProgramJob, meta: StateMeta, signal: AbortSignal): Promise<void> {
  await deleteUnreferencedSnapshots(job.stateDirectory, collectReferencedKeySpaces(meta), signal)
  if (signal.aborted) return
  await job.volumes?.tidy(collectReferencedKeySpaces(meta), signal)
  for (const each of listPartDirectories(job)) await maybeDeleteSnapshotBase(each)
  await job.containers?.tidy()
  await createJobDatabases(job)?.dropUnused()
  await setUniqueFilesAside(job, meta, signal)
  for (const each of listPartDirectories(job)) await deduplicateAside(each, signal)
}

/** Deletes the copies that only speed up the next upgrade, if they are old, if disk space is short, or if the operator requests it. */
export async function deleteCachedCopies(environment: ProgramEnvironment, isAsked: boolean): Promise<void> {
  for (const each of listPartDirectories(environment)) {
    await discardSnapshot(each, isAsked || !(await hasSpaceForSnapshotBase(each)) ? 0 : preparedSnapshotTtlMs)
    await maybeDeleteSnapshotBase(each, !isAsked)
  }
}

/**
 * Saves the file fingerprints of large folders, so that the peer need not read those folders again after its next start. No program may run
 * afterwards.
 */
export async function saveAllFingerprints(environment: ProgramEnvironment): Promise<void> {
  for (const each of listPartDirectories(environment)) if (await isDataFolderLarge(each)) await saveFingerprints(each)
}

/** Lists the old states, each with the total size of its folders and dumps (R26). A file that several states share counts for the newest of them. */
export async function listOldStates(environment: ProgramEnvironment, meta: StateMeta): Promise<readonly OldState[]> {
  const spaces = (meta.kept ?? []).toSorted((a, b) => b.generation - a.generation).map(each => each.spaces.object)
  const sizes = await measureStateSizes(listPartDirectories(environment), environment.databases, spaces)
  return listOldStatesWithSizes(meta, ({ object }) => Promise.resolve(sizes[spaces.indexOf(object)] ?? 0))
}

function selectRetainedStates({ kept = [] }: StateMeta, stay: RetainedGenerations): NonNullable<StateMeta['kept']> {
  return kept.filter(each => stay === 'all' || stay.includes(each.generation))
}
