// Data on which new code has run is set aside, not deleted (R24). That code may have served a caller, emptied a queue, or moved files in
// from a folder that no rollback covers.
//
// So before any command runs, the state record marks the state of an upgrade attempt as unique: it may hold data that no other state has. A
// successful attempt removes that mark. After a failure or a kill, the mark stays, and the state is set aside like the state of a failed
// trial (old-states.ts).

import { existsSync } from 'node:fs'
import {
  endpointsOf,
  isDirectEndpoint,
  listDatabaseVolumes,
  listFolderVolumes,
  listProgramProcesses,
  listRequiredGrants,
  markVolumesExcludedFromCopies,
  toDatabaseBinding,
  type HostPlan,
  type StateMeta
} from '@instar/formats'
import { computeDiskReserveBytes, measureFreeDiskBytes } from '@instar/disk'
import { listOperatorMounts } from '@instar/driver'
import { snapshotStoreOf } from '@instar/driver/files'
import {
  collectReferencedKeySpaces,
  listStatesToSetAside,
  markStatesWithUniqueWrites
} from '@instar/simulator-runtime/peer'
import { assertDiskSpaceForUpgradeRetry } from '../files/aside.js'
import type { StateMoveRequest } from '../files/data-folder.js'
import type { ProgramEnvironment, ProgramJob } from '../launch/environment.js'
import { listStateAndVolumeDirectories } from '../launch/job.js'

interface JobAccess extends Pick<ProgramJob, 'program' | 'values'> {
  readonly launcher: Pick<ProgramJob['launcher'], 'sandbox'>
}

/**
 * Marks the state that an upgrade attempt is about to build as unique, which means that it may hold data that no other state has. After a
 * failure, such a state is set aside instead of deleted. The mark is also set in `walked`, the checkpoint from which a multi-version
 * upgrade resumes.
 */
export function protectAttemptStateFromDeletion(meta: StateMeta, { spaces, current }: StateMeta): StateMeta {
  const mark = (each: StateMeta): StateMeta => markStatesWithUniqueWrites(each, [spaces.object], current)
  return meta.walked === undefined
    ? mark(meta)
    : { ...mark(meta), walked: { ...meta.walked, meta: mark(meta.walked.meta) } }
}

/**
 * Marks the last state of an unfinished multi-version upgrade as unique (it may hold data that no other state has), so that the state is
 * set aside instead of deleted. The mark is removed if that upgrade resumes and succeeds.
 *
 * @returns undefined if the record needs no change
 */
export function protectUnfinishedUpgradeState(meta: StateMeta): StateMeta | undefined {
  const { spaces, current } = meta.walked?.meta ?? meta
  if (spaces.object === meta.spaces.object || meta.unique?.[spaces.object] !== undefined) return undefined
  return markStatesWithUniqueWrites(meta, [spaces.object], current)
}

/**
 * Returns which files to activate, keep and set aside in order to return to the state that the state record names.
 * @param discarded a state whose files are deleted, even though it is marked as holding writes that no other state has
 */
export function planReturnToRecordedState(meta: StateMeta, discarded?: string): StateMoveRequest {
  const { walked, ...own } = meta
  const failed = listStatesToSetAside(own).flatMap(([space]) => (space === walked?.meta.spaces.object ? [] : space))
  return {
    space: meta.spaces.object,
    keep: [...collectReferencedKeySpaces(meta)].filter(each => each !== discarded),
    failed
  }
}

/**
 * Whether a migration can consume data that a rollback would not restore. Examples are data in a kept volume, and requests from callers
 * that connect to the program directly. Outgoing connections are ignored, because every migration may open some.
 */
export function canConsumeDataOutsideSnapshot(job: JobAccess): boolean {
  const { program } = job
  return (
    canWriteOutsideSnapshot(job) ||
    listKeptVolumes(job).length > 0 ||
    listRequiredGrants(program).length > 0 ||
    endpointsOf(program).some(isDirectEndpoint)
  )
}

/**
 * Whether a second run of these migration commands could change the same data twice, because no rollback undoes their first run. The command
 * `onUpgrade` does not count, because it runs at every upgrade and so must be idempotent.
 */
export function hasStepsOutsideSnapshot(
  migrations: ReadonlyArray<{ readonly job: JobAccess; readonly words: readonly string[] }>
): boolean {
  return migrations.some(({ job, words }) => words !== job.program.onUpgrade && canWriteOutsideSnapshot(job))
}

/** Whether a program can write to a folder or a declared database that a rollback would not restore. */
export function canWriteOutsideSnapshot(job: JobAccess): boolean {
  const { program, values } = job
  const { sandbox } = job.launcher
  const mounts = listProgramProcesses(program).flatMap(each => Object.values(each.image?.mounts ?? {}))
  const isWritable = (name: string): boolean => {
    const own = mounts.filter(each => each.volume === name)
    return own.length === 0 || own.some(each => each.readOnly !== true)
  }
  return (
    sandbox === undefined ||
    sandbox.write.length > 0 ||
    listOperatorMounts(values).some(each => each.isWritable) ||
    listKeptVolumes(job).some(isWritable) ||
    listDatabaseVolumes(program).some(([name]) => toDatabaseBinding(values[`database.${name}`])?.isOwn !== true)
  )
}

function listKeptVolumes({ program, values }: JobAccess): string[] {
  const covered = listFolderVolumes(markVolumesExcludedFromCopies(program, values), 'rolled back')
  return listFolderVolumes(program).filter(name => !covered.includes(name))
}

/** Whether any disk with data of the program has less free space than the reserve that the peer leaves for the running service. */
export async function isAnyDiskFull(environment: ProgramEnvironment): Promise<boolean> {
  for (const store of listStateAndVolumeDirectories(environment).map(snapshotStoreOf).filter(existsSync))
    if ((await measureFreeDiskBytes(store)) < (await computeDiskReserveBytes(store))) return true
  return false
}

/** Checks that there is enough disk space to retry an upgrade. A rollback and a first attempt always pass. @throws InstarError DiskFull */
export async function assertDiskSpaceForRetry(
  environment: ProgramEnvironment,
  { rollBack, steps }: HostPlan,
  meta: StateMeta
): Promise<void> {
  if (rollBack !== undefined) return
  const directories = [
    ...listStateAndVolumeDirectories(environment),
    ...(environment.databases === undefined ? [] : [environment.databases])
  ]
  for (const { to } of steps.filter(each => each.from >= meta.current)) {
    const due = planReturnToRecordedState(meta).failed?.filter(space => meta.unique?.[space] === to) ?? []
    await assertDiskSpaceForUpgradeRetry(directories, to, due)
  }
}
