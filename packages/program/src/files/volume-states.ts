// Determines which state owns the files of a volume, and each of its snapshots. This depends only on the file names in the volume's
// directory, which the service cannot access (R26). The rules are in folder-volumes.ts.

import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { symlinkSafeFs } from '@instar/disk'
import { snapshotStoreOf } from '@instar/driver/files'
import { isStateInDataFolder } from './data-folder.js'
import {
  findDataFolderOccupant,
  findNextState,
  setDataFolderOccupant,
  snapshotPathOf,
  statePartListPathOf
} from './directories.js'
import { isImageRootVolume } from './roots.js'

const loosePrefix = 'loose.'

/**
 * Why a volume's files belong to no state. With `kept`, the volume is excluded from snapshots and rollbacks. With `dropped`, a release no
 * longer declares the volume. With `newer`, its files are newer than a restored backup.
 */
type VolumeDetachReason = 'kept' | 'dropped' | 'newer'

/** Returns the state to which the files in a volume's folder belong. */
export function findVolumeOwnerState(directory: string): string | undefined {
  const space = findDataFolderOccupant(directory)?.space
  return space?.startsWith(loosePrefix) === true ? undefined : space
}

/**
 * Extracts the version from a state name that the state record does not list. Such a name marks either files that are detached from any
 * state (`loose.…`), or the root file system of a release that started alongside another (`beside.…`).
 */
export function findVersionInStateName(space: string): number | undefined {
  const version = /^(?:loose|beside)\.(\d+)\./.exec(space)?.[1]
  return version === undefined ? undefined : Number(version)
}

/**
 * Detaches the files of a volume from their state, and records the reason `why`. If the files are already detached with the reason `kept`,
 * that reason stays until a release includes the volume in rollbacks again.
 */
export async function detachVolumeFromState(
  directory: string,
  version: number,
  why: VolumeDetachReason
): Promise<void> {
  const before = findVolumeDetachReason(directory)
  if (findDataFolderOccupant(directory) === undefined || before === why || before === 'kept') return
  await setDataFolderOccupant(directory, {
    phase: 'at',
    space: `${loosePrefix}${version}.${randomBytes(4).toString('hex')}.${why}`
  })
}

/**
 * Returns why the files of a volume belong to no state, or undefined if they belong to one. Instar 0.4.0 recorded no reason when it
 * detached files from their state, so the result for those files is `kept`.
 */
export function findVolumeDetachReason(directory: string): VolumeDetachReason | undefined {
  const space = findDataFolderOccupant(directory)?.space
  if (space?.startsWith(loosePrefix) !== true) return undefined
  return (['dropped', 'newer'] as const).find(each => space.endsWith(`.${each}`)) ?? 'kept'
}

/**
 * If a volume has no snapshot of the state `space`, returns the next newer state for which the volume has files. The volume uses those
 * files instead.
 */
export function findSubstituteState(directory: string, space: string): string | undefined {
  const occupant = findDataFolderOccupant(directory)?.space
  // If no state occupies the folder, an image's root file system is permanently out of use. An ordinary volume is then only in the middle of a move.
  if (occupant === undefined ? isImageRootVolume(basename(directory)) : findVolumeDetachReason(directory) === 'kept')
    return undefined
  const spaces = listVolumeSnapshots(directory).concat(occupant ?? [])
  return spaces.includes(space) ? undefined : findNextState(spaces, space)
}

/** Lists the states of which a volume has a snapshot. */
export function listVolumeSnapshots(directory: string): string[] {
  return symlinkSafeFs.list(join(snapshotStoreOf(directory), 'files'))
}

/**
 * Whether a volume has files of the state `space` that must still be moved into the volume's folder. These files are either in a snapshot,
 * or left from an interrupted move.
 */
export function hasVolumeSnapshot(directory: string, space: string): boolean {
  const isArriving = findDataFolderOccupant(directory)?.space === space
  return !isStateInDataFolder(directory, space) && (isArriving || existsSync(snapshotPathOf(directory, space)))
}

/** Whether the state directory may still have the files of a state. Returns true if that is uncertain. */
export function mayStateHaveFiles(state: string, space: string): boolean {
  const [path, isInFolder] = [snapshotPathOf(state, space), () => findDataFolderOccupant(state)?.space === space]
  // If the peer has recorded a list of a state's parts, the state is still needed, even if its snapshot of the data folder is missing for now.
  if (existsSync(statePartListPathOf(state, space))) return true
  // Check the data folder twice, because the host process may move the state's files into it between the checks. A missing parent folder
  // may only mean that a disk is not mounted, so the files may still exist.
  return isInFolder() || existsSync(path) || isInFolder() || !existsSync(dirname(path))
}
