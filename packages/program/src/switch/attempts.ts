// Data on which new code has run is set aside, not deleted (R24). That code may have answered a caller, emptied a queue, or moved files in
// from a folder that no rollback covers.
//
// So the record marks the state of an attempt as unique before any command runs on it. The record of a successful attempt lacks that
// mark. After a failure or a kill, the mark stays, and the state is set aside like that of a failed trial (old-states.ts).

import { existsSync } from 'node:fs'
import {
  databasesOf,
  endpointsOf,
  foldersOf,
  grantsOf,
  isDirect,
  processesOf,
  toDatabaseBinding,
  withKept,
  type HostPlan,
  type StateMeta
} from '@instar/core'
import { freeBytes, spareBytes } from '@instar/disk'
import { dueToSetAside, markUnique, spacesOf } from '@instar/simulator-runtime/host'
import { assertRoomForRetry } from '../files/aside.js'
import { storeOf } from '../files/binding.js'
import type { Occupation } from '../files/data-folder.js'
import type { ProgramJob, Environment } from '../launch/environment.js'
import { listPartDirectories } from '../launch/job.js'
import { ownMountsOf } from '../launch/own-settings.js'

interface JobAccess extends Pick<ProgramJob, 'program' | 'values'> {
  readonly launcher: Pick<ProgramJob['launcher'], 'sandbox'>
}

/** Marks the state that a change is about to build. An upgrade through several versions resumes from `walked`, which needs the mark too. */
export function markAttempt(meta: StateMeta, { spaces, current }: StateMeta): StateMeta {
  const mark = (each: StateMeta): StateMeta => markUnique(each, [spaces.object], current)
  return meta.walked === undefined
    ? mark(meta)
    : { ...mark(meta), walked: { ...meta.walked, meta: mark(meta.walked.meta) } }
}

/**
 * Marks the last state of an unfinished upgrade through several versions. The mark ends if that upgrade resumes and succeeds.
 *
 * @returns undefined if the record needs no change
 */
export function markUnfinished(meta: StateMeta): StateMeta | undefined {
  const { spaces, current } = meta.walked?.meta ?? meta
  if (spaces.object === meta.spaces.object || meta.unique?.[spaces.object] !== undefined) return undefined
  return markUnique(meta, [spaces.object], current)
}

/** Describes the return to the recorded state. @param discarded a marked state whose files are deleted nevertheless */
export function toOccupation(meta: StateMeta, discarded?: string): Occupation {
  const { walked, ...own } = meta
  const failed = dueToSetAside(own).flatMap(([space]) => (space === walked?.meta.spaces.object ? [] : space))
  return { space: meta.spaces.object, keep: [...spacesOf(meta)].filter(each => each !== discarded), failed }
}

/**
 * Whether a migration can take data from a place that no rollback covers, or have callers. Its outgoing connections do not count, because
 * every migration may open some.
 */
export function canTakeOutsideData(job: JobAccess): boolean {
  const { program } = job
  return (
    canWriteOutsideState(job) ||
    listKeptVolumes(job).length > 0 ||
    grantsOf(program).length > 0 ||
    endpointsOf(program).some(isDirect)
  )
}

/** Whether a program can write a folder or a declared database that no rollback covers. */
export function canWriteOutsideState(job: JobAccess): boolean {
  const { program, values } = job
  const { sandbox } = job.launcher
  const mounts = processesOf(program).flatMap(each => Object.values(each.image?.mounts ?? {}))
  const isWritable = (name: string): boolean => {
    const own = mounts.filter(each => each.volume === name)
    return own.length === 0 || own.some(each => each.readOnly !== true)
  }
  return (
    sandbox === undefined ||
    sandbox.write.length > 0 ||
    ownMountsOf(values).some(each => each.isWritable) ||
    listKeptVolumes(job).some(isWritable) ||
    databasesOf(program).some(([name]) => toDatabaseBinding(values[`database.${name}`])?.isOwn !== true)
  )
}

function listKeptVolumes({ program, values }: JobAccess): string[] {
  const covered = foldersOf(withKept(program, values), 'rolled back')
  return foldersOf(program).filter(name => !covered.includes(name))
}

/** Whether a disk with data of the program lacks the room that the peer leaves to a running service. */
export async function isAnyDiskFull(environment: Environment): Promise<boolean> {
  for (const store of listPartDirectories(environment).map(storeOf).filter(existsSync))
    if ((await freeBytes(store)) < (await spareBytes(store))) return true
  return false
}

/** Checks that the retry of an upgrade has room. A rollback and a first attempt always pass. @throws InstarError DiskFull */
export async function assertRetryFits(
  environment: Environment,
  { rollBack, steps }: HostPlan,
  meta: StateMeta
): Promise<void> {
  if (rollBack !== undefined) return
  const directories = [
    ...listPartDirectories(environment),
    ...(environment.databases === undefined ? [] : [environment.databases])
  ]
  for (const { to } of steps.filter(each => each.from >= meta.current)) {
    const due = toOccupation(meta).failed?.filter(space => meta.unique?.[space] === to) ?? []
    await assertRoomForRetry(directories, to, due)
  }
}
