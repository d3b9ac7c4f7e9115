// Says to which state the files and the snapshots of a volume belong. Only the names in the volume's directory decide, and the service
// cannot reach those (R26). folder-volumes.ts has the rules.

import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { noLinks } from '@instar/disk'
import { storeOf } from './binding.js'
import { isOccupant } from './data-folder.js'
import { directoryOf, findNextState, findOccupant, partsFileOf, setOccupant } from './directories.js'
import { isRoot } from './roots.js'

const loose = 'loose.'

/** Why files are loose: the volume is `kept`, a release has `dropped` it, or its files are `newer` than a restored backup. */
type Looseness = 'kept' | 'dropped' | 'newer'

/** Returns the state to which the files in a volume's folder belong. */
export function findOwnerState(directory: string): string | undefined {
  const space = findOccupant(directory)?.space
  return space?.startsWith(loose) === true ? undefined : space
}

/** Returns the version in the name of files that the record does not know: loose ones, or the root of a start beside another release. */
export function findWriter(space: string): number | undefined {
  const version = /^(?:loose|beside)\.(\d+)\./.exec(space)?.[1]
  return version === undefined ? undefined : Number(version)
}

/** Detaches the files of a volume from their state. Kept files count as kept until a release rolls their volume back again. */
export async function loosen(directory: string, version: number, why: Looseness): Promise<void> {
  const before = findLooseness(directory)
  if (findOccupant(directory) === undefined || before === why || before === 'kept') return
  await setOccupant(directory, { phase: 'at', space: `${loose}${version}.${randomBytes(4).toString('hex')}.${why}` })
}

/** Returns why the files of a volume are loose. Instar 0.4.0 has recorded no reason, so its loose files count as kept. */
export function findLooseness(directory: string): Looseness | undefined {
  const space = findOccupant(directory)?.space
  if (space?.startsWith(loose) !== true) return undefined
  return (['dropped', 'newer'] as const).find(each => space.endsWith(`.${each}`)) ?? 'kept'
}

/** Returns the state whose files a volume uses for an older state, of which it has no snapshot. */
export function findStandIn(directory: string, space: string): string | undefined {
  const occupant = findOccupant(directory)?.space
  // Without an occupant, a root has ended, but a volume is in the middle of a move.
  if (occupant === undefined ? isRoot(basename(directory)) : findLooseness(directory) === 'kept') return undefined
  const spaces = listSnapshots(directory).concat(occupant ?? [])
  return spaces.includes(space) ? undefined : findNextState(spaces, space)
}

/** Lists the states of which a volume has a snapshot. */
export function listSnapshots(directory: string): string[] {
  return noLinks.list(join(storeOf(directory), 'files'))
}

/** Whether a volume has files of a state that are not, or not all, in its folder. */
export function hasSnapshot(directory: string, space: string): boolean {
  const isArriving = findOccupant(directory)?.space === space
  return !isOccupant(directory, space) && (isArriving || existsSync(directoryOf(directory, space)))
}

/** Whether the state directory may still have the files of a state. In doubt, it does. */
export function mayHaveFiles(state: string, space: string): boolean {
  const [path, isInFolder] = [directoryOf(state, space), () => findOccupant(state)?.space === space]
  // A listed state is still wanted, even if its snapshot of the data folder is missing for now.
  if (existsSync(partsFileOf(state, space))) return true
  // The host may move the files between two looks, and their disk may be missing.
  return isInFolder() || existsSync(path) || isInFolder() || !existsSync(dirname(path))
}
