// Cleans up the files of states that are no longer in use. The state record lists the states that the operator can restore. It also marks a
// state as unique if that state holds writes that no other state has. The files of unique states are set aside. The files of states that
// the record does not list are deleted.

import type { OldStateBackup, StateMeta } from '@instar/formats'
import { snapshotStoreOf } from '@instar/driver/files'
import {
  clearUniqueWritesMark,
  collectReferencedKeySpaces,
  exportStateForOperator,
  listOldStatesWithSizes,
  listStatesToSetAside
} from '@instar/simulator-runtime/peer'
import { setFilesAsideDeduplicated } from '../files/aside.js'
import { discardPendingSnapshot, isDataFolderLarge } from '../files/data-folder.js'
import { deduplicateSetAsideFiles } from '../files/deduplicate-aside.js'
import {
  deleteUnreferencedSnapshots,
  hasSpaceForSnapshotBase,
  maybeDeleteSnapshotBase,
  saveFingerprints
} from '../files/snapshot-base.js'
import { measureStateSizes } from '../files/state-parts.js'
import type { ProgramEnvironment, ProgramJob } from '../launch/environment.js'
import { listStateAndVolumeDirectories } from '../launch/job.js'
import { createJobDatabases } from '../processes/program-runner.js'
import type { StateRecord } from './state-record.js'

/** Identifies the old states that must not be deleted, by their generation numbers (the ids of these backups). */
type RetainedGenerations = readonly number[] | 'all'

/** How long a snapshot that a rehearsal has prepared is kept for the real switch. */
const preparedSnapshotTtlMs = 86_400_000

/** Whether `pruneOldStates` would change the record. */
export function hasStatesToPrune(meta: StateMeta, stay: RetainedGenerations): boolean {
  return selectRetainedStates(meta, stay).length < (meta.kept?.length ?? 0) || listStatesToSetAside(meta).length > 0
}

/**
 * Removes old states from the state record. A state with unique writes (writes that no other state has) is set aside instead of deleted. It
 * stays marked as unique until the move of its files has been flushed to disk.
 */
export async function pruneOldStates(
  environment: ProgramEnvironment,
  record: StateRecord,
  stay: RetainedGenerations
): Promise<void> {
  const { db, directory, signal } = record.init
  await record.replace({ ...record.meta, kept: selectRetainedStates(record.meta, stay) })
  await setAsideStatesWithUniqueWrites(environment, record.meta, signal)
  for (const [space, version] of listStatesToSetAside(record.meta)) {
    await exportStateForOperator({ db, directory: snapshotStoreOf(directory) }, space, version, signal)
    await record.replace(clearUniqueWritesMark(record.meta, space))
  }
}

/**
 * Sets aside the files of each unused state that holds writes that no other state has. This covers the data folder and all volumes (R24).
 * The function is idempotent.
 */
export async function setAsideStatesWithUniqueWrites(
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
 * Deletes the files and database dumps of all states that the state record does not list. If an unused state holds writes that no other
 * state has, its files are set aside instead.
 */
export async function deleteUnusedStateFiles(job: ProgramJob, meta: StateMeta, signal: AbortSignal): Promise<void> {
  await deleteUnreferencedSnapshots(job.stateDirectory, collectReferencedKeySpaces(meta), signal)
  if (signal.aborted) return
  await job.volumes?.tidy(collectReferencedKeySpaces(meta), signal)
  for (const each of listStateAndVolumeDirectories(job)) await maybeDeleteSnapshotBase(each)
  await job.containers?.tidy()
  await createJobDatabases(job)?.dropUnused()
  await setAsideStatesWithUniqueWrites(job, meta, signal)
  for (const each of listStateAndVolumeDirectories(job)) await deduplicateSetAsideFiles(each, signal)
}

/**
 * Deletes the cached snapshots, whose only purpose is to speed up the next upgrade. They are deleted if they are old, if disk space is
 * short, or if the operator requests it.
 */
export async function deleteCachedSnapshots(environment: ProgramEnvironment, isAsked: boolean): Promise<void> {
  for (const each of listStateAndVolumeDirectories(environment)) {
    await discardPendingSnapshot(each, isAsked || !(await hasSpaceForSnapshotBase(each)) ? 0 : preparedSnapshotTtlMs)
    await maybeDeleteSnapshotBase(each, !isAsked)
  }
}

/**
 * Saves the cached file fingerprints of large folders, which show whether a file has changed. The peer then need not read those folders
 * again after its next start. Do not run any program after this call.
 */
export async function saveAllFileFingerprints(environment: ProgramEnvironment): Promise<void> {
  for (const each of listStateAndVolumeDirectories(environment))
    if (await isDataFolderLarge(each)) await saveFingerprints(each)
}

/**
 * Lists the old states, each with the total size of its folders and dumps (R26). If several states share a file, its size is attributed
 * only to the newest of those states.
 */
export async function listOldStates(
  environment: ProgramEnvironment,
  meta: StateMeta
): Promise<readonly OldStateBackup[]> {
  const spaces = (meta.kept ?? []).toSorted((a, b) => b.generation - a.generation).map(each => each.spaces.object)
  const sizes = await measureStateSizes(listStateAndVolumeDirectories(environment), environment.databases, spaces)
  return listOldStatesWithSizes(meta, ({ object }) => Promise.resolve(sizes[spaces.indexOf(object)] ?? 0))
}

function selectRetainedStates({ kept = [] }: StateMeta, stay: RetainedGenerations): NonNullable<StateMeta['kept']> {
  return kept.filter(each => stay === 'all' || stay.includes(each.generation))
}
