// A program's state has several parts: the data folder, each folder volume that is rolled back, and the rows of each database that only
// this peer uses. Each part is rolled back separately, and a part without a snapshot keeps its present content. So a deleted snapshot would
// mix two versions.
//
// To prevent that, the peer lists the parts of a state when that state goes out of use. It verifies the list before it moves anything back.
// For a state that Instar 0.2.0 has left without a list, the peer writes the list at the next start of the program.

import { existsSync, lstatSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { InstarError, maybeParseJson, type HostPlan, type StateMeta } from '@instar/formats'
import { measureFolderBytesWithinBudget, replaceFileAtomically, symlinkSafeFs } from '@instar/disk'
import { selectRetainedStateAsRollbackTarget, toStateDatabaseError } from '@instar/simulator-runtime/peer'
import { findFolderBinding, findMountPoint, snapshotStoreOf } from '@instar/driver/files'
import { measureSnapshotSizes } from './data-folder.js'
import { findDataFolderOccupant, snapshotPathOf, statePartListPathOf } from './directories.js'

/**
 * The folders in which a peer stores the parts of its states: the data folder, the volumes and the database dumps. The fields have the same
 * meaning as in `dataPaths`.
 */
export interface StatePartPaths {
  readonly state: string
  readonly volumes: string
  readonly databases: string
  /** Whether the operator has marked a volume as kept. Such a volume needs no snapshot. */
  readonly isMarkedKept?: (volume: string) => boolean
}

/**
 * The size of each part of a state (the data folder, the volumes and the databases). A folder's size is its number of top-level entries,
 * because a recursive scan would delay a rollback.
 */
interface StatePartSizes {
  readonly data: number
  readonly folders: Readonly<Record<string, number>>
  /** The size in bytes of each database dump, by database name. */
  readonly databases: Readonly<Record<string, number>>
}

/**
 * Writes a list of parts (data folder, volumes and databases) for each state that is out of use. Call it after all parts have switched to a
 * state, and before a command runs on that state.
 * @param left the state whose snapshots were just taken. If it is undefined, the function ignores errors, so that a program can start on a
 *   full disk
 * @throws InstarError DiskFull, StateDamaged
 */
export async function recordStateParts(paths: StatePartPaths, left?: string): Promise<void> {
  const { state } = paths
  try {
    const inUse = findDataFolderOccupant(state)?.space
    for (const space of symlinkSafeFs.list(join(snapshotStoreOf(state), 'files'))) {
      const file = statePartListPathOf(state, space)
      if (space === inUse || (space !== left && existsSync(file))) continue
      await symlinkSafeFs.makeFolder(dirname(file))
      const list = JSON.stringify(measureParts(paths, space))
      const writes = [
        symlinkSafeFs.at(file, path => replaceFileAtomically(path.toString(), list, 0o600)),
        symlinkSafeFs.sync(state)
      ]
      await Promise.allSettled(writes)
      await Promise.all(writes)
    }
  } catch (thrown) {
    // On an ordinary start, ignore the error. The next start writes the missing lists.
    if (left !== undefined) throw toStateDatabaseError(thrown, state)
  }
}

/**
 * Checks that the state to which a plan rolls back still has all its parts. Call it while the running version still serves.
 * @throws see {@link assertStateComplete}
 */
export function assertRollbackStateComplete(
  paths: StatePartPaths,
  { rollBack, object }: HostPlan,
  meta: StateMeta
): void {
  if (rollBack !== 'copy') return
  const { before } = selectRetainedStateAsRollbackTarget(meta, object)
  if (before?.current === object.version) assertStateComplete(paths, before.spaces.object)
}

/**
 * Verifies that all parts of a program's state exist.
 *
 * @throws InstarError StateDamaged if a part's disk is not mounted, and HostFailed if a part is gone
 */
export function assertStateComplete(paths: StatePartPaths, space: string): void {
  const file = statePartListPathOf(paths.state, space)
  const listed = maybeParseJson(symlinkSafeFs.text(file) ?? '') as Partial<StatePartSizes> | undefined
  const { data = 0, folders = {}, databases = {} } = listed ?? {}
  const refuse = (part: string, path: string, isUnmounted = false): never => {
    // Suggest a partial rollback only if the snapshot of the data folder exists. Without that snapshot, there is no state to return to.
    const canSkip = listed !== undefined && hasFolder(paths.state, space, 0)
    const skip = canSkip
      ? ` To go back with the parts that are left, and keep the new content of that one, delete ${file}.`
      : ''
    const remedy = isUnmounted ? 'mount its disk.' : `put it back at ${path}.${skip}`
    const message = `Nothing was moved, because the snapshot of ${part} is missing or incomplete: ${remedy}`
    throw new InstarError(isUnmounted ? 'StateDamaged' : 'HostFailed', message)
  }
  const assertFolder = (part: string, directory: string, count: number): void => {
    if (!hasFolder(directory, space, count)) refuse(part, snapshotPathOf(directory, space), isUnmounted(directory))
  }
  if (findDataFolderOccupant(paths.state) !== undefined) assertFolder('the data folder', paths.state, data)
  for (const [name, count] of Object.entries(folders))
    if (paths.isMarkedKept?.(name) !== true) assertFolder(`the folder ${name}`, join(paths.volumes, name), count)
  for (const [name, bytes] of Object.entries(databases)) {
    const path = join(dumpFolderOf(paths, space), name)
    if (bytesOf(path) !== bytes) refuse(`the database ${name}`, path)
  }
}

/**
 * Returns the sizes in bytes of states that are out of use. A hard-linked file adds only to the size of the first state that contains it.
 *
 * @param directories the state directory, and the directories of the volumes and root file systems
 */
export async function measureStateSizes(
  directories: readonly string[],
  databases: string | undefined,
  spaces: readonly string[]
): Promise<number[]> {
  const [ofDumps, seen] = [new Array<number>(), new Set<number>()]
  if (databases !== undefined)
    for (const space of spaces)
      ofDumps.push(
        (await measureFolderBytesWithinBudget(dumpFolderOf({ databases }, space), { left: Infinity }, seen)) ?? 0
      )
  const parts = [ofDumps]
  for (const each of directories) parts.push(await measureSnapshotSizes(each, spaces))
  return spaces.map((_, i) => parts.reduce((sum, sizes) => sum + (sizes[i] ?? 0), 0))
}

function measureParts(paths: StatePartPaths, space: string): StatePartSizes {
  const countOf = (directory: string): number => symlinkSafeFs.list(snapshotPathOf(directory, space)).length
  const volumes = symlinkSafeFs.list(paths.volumes).filter(name => /^\w+$/.test(name))
  const folders = volumes.filter(name =>
    symlinkSafeFs.list(join(snapshotStoreOf(join(paths.volumes, name)), 'files')).includes(space)
  )
  const saved = dumpFolderOf(paths, space)
  return {
    data: countOf(paths.state),
    folders: Object.fromEntries(folders.map(name => [name, countOf(join(paths.volumes, name))])),
    databases: Object.fromEntries(symlinkSafeFs.list(saved).map(name => [name, bytesOf(join(saved, name)) ?? 0]))
  }
}

function hasFolder(directory: string, space: string, count: number): boolean {
  if (findDataFolderOccupant(directory)?.space === space) return true
  const path = snapshotPathOf(directory, space)
  return lstatSync(path, { throwIfNoEntry: false })?.isDirectory() === true && symlinkSafeFs.list(path).length >= count
}

function isUnmounted(directory: string): boolean {
  const binding = findFolderBinding(directory)
  return binding !== undefined && (!existsSync(binding.folder) || findMountPoint(binding.folder) !== binding.mountPoint)
}

function dumpFolderOf({ databases }: Pick<StatePartPaths, 'databases'>, space: string): string {
  return join(databases, 'saved', space)
}

function bytesOf(file: string): number | undefined {
  return lstatSync(file, { throwIfNoEntry: false })?.size
}
