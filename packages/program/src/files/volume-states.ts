// Determines to which state the files and the snapshots of a volume belong. Only the file names in the volume's directory decide that, and
// the service cannot access them (R26). The rules are in folder-volumes.ts.

import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { symlinkSafeFs } from '@instar/disk'
import { snapshotStoreOf } from './binding.js'
import { isStateInDataFolder } from './data-folder.js'
import { findNextState, findOccupant, partListPathOf, setOccupant, snapshotPathOf } from './directories.js'
import { isImageRootVolume } from './roots.js'

const loosePrefix = 'loose.'

/**
 * Why a volume's files belong to no state (are *loose*): the volume is `kept`, a release has `dropped` it, or its files are `newer` than a
 * restored backup.
 */
type VolumeDetachReason = 'kept' | 'dropped' | 'newer'

/** Returns the state to which the files in a volume's folder belong. */
export function findVolumeOwnerState(directory: string): string | undefined {
  const space = findOccupant(directory)?.space
  return space?.startsWith(loosePrefix) === true ? undefined : space
}

/**
 * Extracts the version from the name of files that the state record does not list. These are detached (loose) files, or the root of a
 * release that started alongside another.
 */
export function findVersionInStateName(space: string): number | undefined {
  const version = /^(?:loose|beside)\.(\d+)\./.exec(space)?.[1]
  return version === undefined ? undefined : Number(version)
}

/**
 * Detaches the files of a volume from their state. Files that were detached as `kept` keep that reason until a release includes their
 * volume in rollbacks again.
 */
export async function detachVolumeFromState(
  directory: string,
  version: number,
  why: VolumeDetachReason
): Promise<void> {
  const before = findVolumeDetachReason(directory)
  if (findOccupant(directory) === undefined || before === why || before === 'kept') return
  await setOccupant(directory, {
    phase: 'at',
    space: `${loosePrefix}${version}.${randomBytes(4).toString('hex')}.${why}`
  })
}

/**
 * Returns why the files of a volume belong to no state, or undefined if they belong to one. Instar 0.4.0 recorded no reason, so its
 * detached files count as kept.
 */
export function findVolumeDetachReason(directory: string): VolumeDetachReason | undefined {
  const space = findOccupant(directory)?.space
  if (space?.startsWith(loosePrefix) !== true) return undefined
  return (['dropped', 'newer'] as const).find(each => space.endsWith(`.${each}`)) ?? 'kept'
}

/** If a volume has no snapshot of an older state, returns the next newer state, whose files the volume uses instead. */
export function findSubstituteState(directory: string, space: string): string | undefined {
  const occupant = findOccupant(directory)?.space
  // If no state is in the folder, a root is out of use for good, while an ordinary volume is in the middle of a move.
  if (occupant === undefined ? isImageRootVolume(basename(directory)) : findVolumeDetachReason(directory) === 'kept')
    return undefined
  const spaces = listVolumeSnapshots(directory).concat(occupant ?? [])
  return spaces.includes(space) ? undefined : findNextState(spaces, space)
}

/** Lists the states of which a volume has a snapshot. */
export function listVolumeSnapshots(directory: string): string[] {
  return symlinkSafeFs.list(join(snapshotStoreOf(directory), 'files'))
}

/** Whether a volume has files of a state that must still be moved into its folder, from a snapshot or an interrupted move. */
export function hasVolumeSnapshot(directory: string, space: string): boolean {
  const isArriving = findOccupant(directory)?.space === space
  return !isStateInDataFolder(directory, space) && (isArriving || existsSync(snapshotPathOf(directory, space)))
}

/** Whether the state directory may still have the files of a state. Returns true if that is uncertain. */
export function mayStateHaveFiles(state: string, space: string): boolean {
  const [path, isInFolder] = [snapshotPathOf(state, space), () => findOccupant(state)?.space === space]
  // A state with a list of parts is still needed, even if its snapshot of the data folder is missing for now.
  if (existsSync(partListPathOf(state, space))) return true
  // Check the data folder twice, because the host may move the files between two checks. A missing parent folder may only mean an unmounted disk.
  return isInFolder() || existsSync(path) || isInFolder() || !existsSync(dirname(path))
}
