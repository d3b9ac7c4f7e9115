// The data folder has one path for the life of a peer, because much software stores that path (decision 23). An upgrade takes a snapshot
// and then continues in the data folder. A rollback moves the folder's entries out, and the snapshot's entries in. The folder itself is
// never renamed, so it can be a mount point. If the snapshot shares files, only the differences move (swap-differences.ts).
//
// The record `meta` alone decides which state is current. After a crash, `occupy` finishes an interrupted move, and then brings that state
// into the data folder. No service may run during these functions, except for those whose names begin with `prepare`.

import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { lstat, readdir } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { errorCodeOf, InstarError, invariant, unlessMissing } from '@instar/core'
import { fileHelper, isInside, noLinks, sizeOfFolder, sizeWithin } from '@instar/disk'
import { copyAccess } from './attributes.js'
import { hasSameFiles } from './compare-folders.js'
import { DirectoryCopy, type CopiedRounds, type DirectoryCopyInit } from './copy-directory.js'
import {
  directoryOf,
  entriesOf,
  findDirectory,
  findOccupant,
  inside,
  isOfService,
  isRenamed,
  listReservedNames,
  makeDirectory,
  setOccupant,
  settleOccupant,
  type Occupant
} from './directories.js'
import { dataFolderOf, findBinding, storeOf, writeBinding } from './binding.js'
import { isRoot } from './roots.js'
import { excludeAsBase, large, remember, SnapshotBase } from './snapshot-base.js'
import { continueSwap, discardSwap, reserveRoomForSwap, SnapshotSwap } from './swap-differences.js'
import { CompareThreads } from './write-differences.js'

/** A request to bring one state's files into the data folder. `space` is the name of that state. */
export interface Occupation {
  readonly space: string
  /** The states that are still needed. The files now in the data folder are deleted unless their state is one of these. Default: all states. */
  readonly keep?: readonly string[] | undefined
  /** The states of failed attempts. If such a state is in the data folder, and its files equal those of `space`, they are deleted. */
  readonly failed?: readonly string[] | undefined
}

interface Prepared {
  readonly copy?: DirectoryCopy
  readonly isLive?: boolean
  readonly threads?: CompareThreads | undefined
  readonly swap?: SnapshotSwap
  readonly atMs: number
}

/**
 * The snapshot or swap that has been prepared for each state directory. It is never persisted, because a power loss can change a file
 * without changing its timestamps.
 */
const prepared = new Map<string, Prepared>()

/** Whether all files of a state are in the data folder. */
export function isOccupant(stateDirectory: string, space: string): boolean {
  const occupant = findOccupant(stateDirectory)
  return occupant?.phase === 'at' && occupant.space === space
}

/** Brings a state's files into the data folder. If the state has no files, the folder becomes empty. @throws InstarError StateDamaged */
export async function occupy(stateDirectory: string, occupation: Occupation, signal: AbortSignal): Promise<void> {
  if (fileHelper) return fileHelper.call('occupy', stateDirectory, occupation, signal)
  const { space, keep, failed = [] } = occupation
  const interrupted = findOccupant(stateDirectory)
  if (interrupted?.phase === 'in' || interrupted?.phase === 'out') await move(stateDirectory, interrupted, signal)
  else if (interrupted && interrupted.phase !== 'at') await continueSwap(stateDirectory, interrupted, signal)
  const before = findOccupant(stateDirectory)?.space
  // Delete any snapshot directory of the state that is in the data folder. A crash can leave an outdated one.
  if (before !== undefined) await noLinks.remove(directoryOf(stateDirectory, before))
  if (before === space) return
  const data = dataFolderOf(stateDirectory)
  const reserved = listReservedNames(stateDirectory)
  const hasFiles = (await findDirectory(stateDirectory, space)) !== undefined
  const isUnneeded = before !== undefined && hasFiles && keep?.includes(before) === false
  const hasFailed = before !== undefined && hasFiles && failed.includes(before)
  const swap = hasFiles ? await swapFor(stateDirectory, space, before !== undefined && !isUnneeded, signal) : undefined
  if (before !== undefined && swap?.isNeeded) return swap.finish(isUnneeded ? undefined : before, signal, hasFailed)
  if (isUnneeded || (hasFailed && (await hasSameFiles(data, directoryOf(stateDirectory, space), signal, reserved)))) {
    // Delete first, because a failed migration may have filled the disk.
    for (const name of await entriesOf(data, reserved)) await noLinks.remove(inside(data, name))
    await noLinks.sync(data)
  } else if (before !== undefined) {
    // Release the reserved disk space, because on a full disk the new folder needs it.
    await reserveRoomForSwap(stateDirectory, 0)
    await makeDirectory(stateDirectory, before)
    await move(stateDirectory, { phase: 'out', space: before }, signal)
  }
  if (!hasFiles) return
  await noLinks.makeFolder(data)
  if ((await entriesOf(data, reserved)).length > 0)
    throw new InstarError('StateDamaged', `The folder ${data} contains files that belong to no state: move them away.`)
  await (swap?.isNeeded ? swap.finish(undefined, signal) : move(stateDirectory, { phase: 'in', space }, signal))
}

/**
 * Runs steps that each restore one folder, and retries those that failed on a full disk at the end. A later step may delete the files that
 * have filled the disk.
 */
export async function occupyAll(steps: ReadonlyArray<() => Promise<void>>): Promise<void> {
  const failed: Array<() => Promise<void>> = []
  for (const step of steps)
    await step().catch((thrown: unknown) => {
      if (!['DiskFull', 'ENOSPC'].includes(errorCodeOf(thrown))) throw thrown
      failed.push(step)
    })
  for (const step of failed) await step()
}

/** Prepares the return to a snapshot while the service runs, so that a later `occupy` has little left to do. @throws InstarError DiskFull */
export async function prepareReturn(
  stateDirectory: string,
  space: string,
  signal: AbortSignal,
  openFiles?: DirectoryCopyInit['openFiles']
): Promise<void> {
  if (fileHelper) return fileHelper.call('prepareReturn', stateDirectory, space, signal, openFiles)
  await discardSnapshot(stateDirectory)
  if (findOccupant(stateDirectory)?.phase !== 'at' || !existsSync(directoryOf(stateDirectory, space))) return
  const swap = await new SnapshotSwap(stateDirectory, space, signal, openFiles).open()
  if (swap.isNeeded) await swap.prepare()
  prepared.set(stateDirectory, { swap, atMs: performance.now() })
}

async function swapFor(
  stateDirectory: string,
  space: string,
  savesRoom: boolean,
  signal: AbortSignal
): Promise<SnapshotSwap> {
  const { swap } = takePrepared(stateDirectory) ?? {}
  if (swap?.space === space) return swap
  await discardSnapshot(stateDirectory)
  return new SnapshotSwap(stateDirectory, space, signal).open(savesRoom)
}

/**
 * Copies the data folder in advance, so that `takeSnapshot` has to copy only the later changes. A further call continues the same copy.
 *
 * @param isLive false for the copy of a rehearsal, whose files do not change and need not survive a power loss
 * @throws InstarError DiskFull
 */
export async function prepareSnapshot(
  stateDirectory: string,
  isLive: boolean,
  signal: AbortSignal,
  options?: Pick<DirectoryCopyInit, 'onProgress' | 'openFiles' | 'isDurable' | 'isSuspended'>
): Promise<CopiedRounds> {
  if (fileHelper) return fileHelper.call('prepareSnapshot', stateDirectory, isLive, signal, options)
  const how = { onProgress: undefined, openFiles: undefined, isDurable: isLive, isSuspended: false, ...options }
  try {
    const copy = await copyFor(stateDirectory, isLive, signal)
    const [threads, base] = [how.isDurable ? new CompareThreads() : undefined, SnapshotBase.find(stateDirectory)]
    takePrepared(stateDirectory)
    prepared.set(stateDirectory, { copy, isLive, threads, atMs: performance.now() })
    const fallbackBase = SnapshotBase.findAside(stateDirectory)
    const done = await copy.catchUp({ ...how, signal, threads, base, fallbackBase, flushesEarly: isLive })
    if (how.isDurable && done.files > 0) await reserveRoomForSwap(stateDirectory, 256 * 1024 + 16 * done.files)
    return done
  } catch (thrown) {
    await discardSnapshot(stateDirectory)
    throw thrown
  }
}

/** Returns the copy of the unfinished snapshot, or begins one. */
async function copyFor(stateDirectory: string, isLive: boolean, signal: AbortSignal): Promise<DirectoryCopy> {
  const [from, to] = [dataFolderOf(stateDirectory), unfinishedFilesOf(stateDirectory)]
  const begun = prepared.get(stateDirectory)?.copy
  if (begun !== undefined && existsSync(to)) return begun
  await discardSnapshot(stateDirectory)
  await noLinks.makeFolder(to)
  const [base, reserved] = [SnapshotBase.find(stateDirectory), listReservedNames(stateDirectory)]
  return new DirectoryCopy({ from, to, reserved, signal, isLive, leavesRoom: true, base })
}

/** Whether the data is so large that a rehearsal should use an overlay instead of a copy. False for an image's root, which already is an overlay. */
export async function isLarge(directory: string): Promise<boolean> {
  if (isRoot(basename(directory))) return false
  return ((await sizeWithin(dataFolderOf(directory), { left: large.entries })) ?? Infinity) > large.bytes
}

/**
 * Creates a rehearsal's data folder as the upper layer of an overlay. It gets the real folder's owner and mode, because the overlay's top
 * directory inherits them.
 */
export async function makeUpperFolder(copy: string, real: string): Promise<void> {
  if (fileHelper) return fileHelper.call('makeUpperFolder', copy, real)
  await noLinks.makeFolder(dataFolderOf(copy))
  await copyAccess(real, dataFolderOf(copy), 'source')
}

/** Returns the sizes of snapshots in bytes. A hard-linked file counts only for the first snapshot that has it. */
export async function sizesOfSnapshots(stateDirectory: string, spaces: readonly string[]): Promise<number[]> {
  if (fileHelper) return fileHelper.call('sizesOfSnapshots', stateDirectory, spaces)
  const [sizes, seen] = [new Array<number>(), new Set<number>()]
  for (const space of spaces) {
    // The root file system of an earlier image has no snapshot. It stays in its data folder until its state is deleted.
    const isInFolder = isRoot(basename(stateDirectory)) && isOccupant(stateDirectory, space)
    const path = isInFolder ? dataFolderOf(stateDirectory) : directoryOf(stateDirectory, space)
    sizes.push((await sizeWithin(path, { left: Infinity }, seen)) ?? 0)
  }
  return sizes
}

/** Returns the size in bytes that a snapshot would have. */
export async function sizeOfData(stateDirectory: string): Promise<number> {
  const data = dataFolderOf(stateDirectory)
  const store = storeOf(stateDirectory)
  return (await sizeOfFolder(data)) - (isInside(data, store) ? await sizeOfFolder(dirname(store)) : 0)
}

/** Deletes an unfinished snapshot, and the work of `prepareReturn`. @param keptMs a snapshot that was prepared within this time is not deleted */
export async function discardSnapshot(stateDirectory: string, keptMs = 0): Promise<void> {
  const { copy, atMs = 0 } = prepared.get(stateDirectory) ?? {}
  if (copy !== undefined && performance.now() - atMs < keptMs) return
  takePrepared(stateDirectory)
  if (fileHelper) return fileHelper.call('discardSnapshot', stateDirectory, keptMs)
  await noLinks.remove(dirname(unfinishedFilesOf(stateDirectory)))
  const occupant = findOccupant(stateDirectory)
  if (occupant === undefined || occupant.phase === 'at') await discardSwap(stateDirectory)
  // A snapshot that was interrupted just before completion already has the current state's name. Delete it, because the next snapshot needs
  // that name.
  if (occupant?.phase === 'at') await noLinks.remove(directoryOf(stateDirectory, occupant.space))
}

function takePrepared(stateDirectory: string): Prepared | undefined {
  const found = prepared.get(stateDirectory)
  found?.threads?.close()
  prepared.delete(stateDirectory)
  return found
}

/** Saves the state `from`, which is in the data folder, as a snapshot. The files in the data folder then belong to the new state `to`. */
export async function takeSnapshot(
  stateDirectory: string,
  { from, to }: { readonly from: string; readonly to: string },
  signal: AbortSignal
): Promise<void> {
  if (fileHelper) return fileHelper.call('takeSnapshot', stateDirectory, { from, to }, signal)
  invariant(isOccupant(stateDirectory, from), 'only the state in the data folder gets a snapshot')
  const files = unfinishedFilesOf(stateDirectory)
  const kept = directoryOf(stateDirectory, from)
  try {
    const copy = await copyFor(stateDirectory, true, signal)
    await noLinks.makeFolder(dirname(kept))
    await copy.finish({ signal, onProgress: undefined, isDurable: prepared.get(stateDirectory)?.isLive ?? true })
    await noLinks.rename(files, kept)
    await Promise.all([dirname(kept), storeOf(stateDirectory)].map(noLinks.sync))
    await setOccupant(stateDirectory, { phase: 'at', space: to })
    // Do not delete the now empty parent folder of the snapshot, because paused callers would wait for that.
    takePrepared(stateDirectory)
    remember(stateDirectory, kept, copy.fingerprints.values())
  } catch (thrown) {
    await discardSnapshot(stateDirectory)
    throw thrown
  }
}

/**
 * Moves the snapshots from inside a bound folder to the peer's disk. A container could otherwise make them unreadable, or change the owner
 * of all their files.
 */
export async function moveStoreOut(directory: string, signal: AbortSignal): Promise<void> {
  const { folder = '', store } = findBinding(directory) ?? {}
  if (store === undefined || !isInside(folder, store)) return
  if (fileHelper) return fileHelper.call('moveStoreOut', directory, signal)
  for (const name of ['files', 'aside'].filter(each => existsSync(join(store, each)))) {
    const [from, to] = [join(store, name), join(directory, name)]
    await noLinks.remove(to)
    await noLinks.makeFolder(to)
    await new DirectoryCopy({ from, to, signal, isDurable: true }).finish()
  }
  await noLinks.sync(directory)
  await writeBinding(directory, folder)
  await noLinks.remove(store)
  if (noLinks.list(dirname(store)).length === 0) await noLinks.remove(dirname(store))
}

/** Lists the paths below `folder` that a snapshot lacks. It searches only `depth` levels deep, because calls are paused meanwhile. */
export async function addedPaths(folder: string, snapshot: string, depth = 3): Promise<string[]> {
  // The result only adds detail to a warning, so a folder that cannot be listed counts as empty.
  const list = (path: string) => readdir(path, { withFileTypes: true }).catch(() => [])
  const known = new Set((await list(snapshot)).map(each => each.name))
  const entries = (await list(folder)).filter(each => isOfService(each.name))
  let added = entries.map(each => each.name).filter(name => !known.has(name))
  for (const { name } of entries.filter(each => depth > 1 && each.isDirectory() && known.has(each.name)))
    added = added.concat(
      (await addedPaths(join(folder, name), join(snapshot, name), depth - 1)).map(each => join(name, each))
    )
  return added
}

/** Returns the folder of the snapshot that `prepareSnapshot` fills. */
export function unfinishedFilesOf(stateDirectory: string): string {
  return join(storeOf(stateDirectory), 'snapshot', 'files')
}

/** Moves all entries of a state into or out of the data folder. It continues an interrupted move. */
async function move(stateDirectory: string, occupant: Occupant, signal: AbortSignal): Promise<void> {
  const { phase, space, move: id = randomBytes(8).toString('hex') } = occupant
  const [data, own] = [dataFolderOf(stateDirectory), directoryOf(stateDirectory, space)]
  const [from, to] = phase === 'in' ? [own, data] : [data, own]
  const reserved = listReservedNames(stateDirectory)
  for (const path of [dirname(own), storeOf(stateDirectory)]) await noLinks.sync(path)
  await setOccupant(stateDirectory, { phase, space, move: id })
  await copyAccess(from, to, phase === 'in' ? 'target' : 'source')
  // Between file systems, the entries are copied. The copy is renamed once it is complete.
  const [unfinished, complete] = [join(to, `.instar-moving-${id}`), join(to, `.instar-moved-${id}`)]
  await noLinks.remove(unfinished)
  if (!existsSync(complete) && !(await renameEntries(from, to, phase, reserved))) {
    await noLinks.makeFolder(unfinished)
    await new DirectoryCopy({ from, to: unfinished, reserved, signal, isDurable: true }).finish()
    await noLinks.rename(unfinished, complete)
  }
  if (existsSync(complete)) {
    await noLinks.sync(to)
    for (const name of await entriesOf(complete, reserved)) await noLinks.remove(inside(from, name))
    await noLinks.sync(from)
    invariant(await renameEntries(complete, to, phase, reserved), 'a folder is on the file system of its parent')
    await noLinks.remove(complete)
  }
  if (phase === 'out') await excludeAsBase(own)
  for (const path of [to, from]) await noLinks.sync(path)
  if (phase === 'out') return setOccupant(stateDirectory, { phase: 'gone', space })
  await settleOccupant(stateDirectory, space)
  await noLinks.remove(own)
}

/**
 * Renames all entries of a folder. Returns false if some are left, because the target is on another file system. During a move, another
 * process such as a cron job may create an entry in the data folder. If the state has the same name, that new entry gets a suffix.
 */
export async function renameEntries(
  from: string,
  to: string,
  phase: Occupant['phase'],
  reserved: readonly string[]
): Promise<boolean> {
  let isComplete = true
  for (const name of await entriesOf(from, reserved)) {
    let target = inside(to, name)
    if ((await lstat(target).catch(unlessMissing)) !== undefined) {
      const stray = Buffer.concat([target, Buffer.from(`.stray-${randomBytes(4).toString('hex')}`)])
      if (phase === 'in') await noLinks.rename(target, stray)
      else target = stray
    }
    if (!(await isRenamed(inside(from, name), target))) isComplete = false
  }
  return isComplete
}
