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
import { errorCodeOf, ignoreMissingFile, InstarError, invariant } from '@instar/formats'
import {
  fileHelper,
  isInsideFolder,
  measureFolderBytes,
  measureFolderBytesWithinBudget,
  symlinkSafeFs
} from '@instar/disk'
import {
  dataFolderOf,
  findFolderBinding,
  isServiceEntry,
  joinPathBytes,
  listServiceEntries,
  snapshotStoreOf,
  writeFolderBinding
} from '@instar/driver/files'
import { copyFolderPermissions } from './attributes.js'
import { hasSameFiles } from './compare-folders.js'
import { DirectoryCopy, type DirectoryCopyInit, type DirectoryCopyResult } from './copy-directory.js'
import {
  createSnapshotDirectory,
  findDataFolderOccupant,
  findStateFolder,
  listReservedNames,
  maybeRenameEntry,
  recordMoveComplete,
  setDataFolderOccupant,
  snapshotPathOf,
  type DataFolderOccupant
} from './directories.js'
import { isImageRootVolume } from './roots.js'
import {
  cacheSnapshotFingerprints,
  excludeAsSnapshotBase,
  largeFolderThresholds,
  SnapshotBase
} from './snapshot-base.js'
import { continueSnapshotSwap, discardSnapshotSwap, reserveDiskSpaceForSwap, SnapshotSwap } from './swap-differences.js'
import { CompareThreadPool } from './write-differences.js'

/** A request to bring one state's files into the data folder. `space` is the name of that state. */
export interface StateMoveRequest {
  readonly space: string
  /** The states that are still needed. The files now in the data folder are deleted unless their state is one of these. Default: all states. */
  readonly keep?: readonly string[] | undefined
  /**
   * The states of failed upgrade attempts. If such a state is in the data folder, and its files equal those of the state `space`, the
   * failed state's files are deleted.
   */
  readonly failed?: readonly string[] | undefined
}

interface PreparedWork {
  readonly copy?: DirectoryCopy
  readonly isLive?: boolean
  readonly threads?: CompareThreadPool | undefined
  readonly swap?: SnapshotSwap
  readonly atMs: number
}

/**
 * The snapshot or snapshot restore (swap) that has been prepared for each state directory. This map is kept only in memory. After a power
 * loss it would be unreliable, because a file can then have changed without a new timestamp.
 */
const prepared = new Map<string, PreparedWork>()

/** Whether all files of a state are in the data folder. */
export function isStateInDataFolder(stateDirectory: string, space: string): boolean {
  const occupant = findDataFolderOccupant(stateDirectory)
  return occupant?.phase === 'at' && occupant.space === space
}

/** Brings a state's files into the data folder. If the state has no files, the folder becomes empty. @throws InstarError StateDamaged */
export async function moveStateIntoDataFolder(
  stateDirectory: string,
  occupation: StateMoveRequest,
  signal: AbortSignal
): Promise<void> {
  if (fileHelper) return fileHelper.call('moveStateIntoDataFolder', stateDirectory, occupation, signal)
  const { space, keep, failed = [] } = occupation
  const interrupted = findDataFolderOccupant(stateDirectory)
  if (interrupted?.phase === 'in' || interrupted?.phase === 'out')
    await moveStateEntries(stateDirectory, interrupted, signal)
  else if (interrupted && interrupted.phase !== 'at') await continueSnapshotSwap(stateDirectory, interrupted, signal)
  const before = findDataFolderOccupant(stateDirectory)?.space
  // Delete any snapshot directory of the state that is in the data folder. A crash can leave an outdated one.
  if (before !== undefined) await symlinkSafeFs.remove(snapshotPathOf(stateDirectory, before))
  if (before === space) return
  const data = dataFolderOf(stateDirectory)
  const reserved = listReservedNames(stateDirectory)
  const hasFiles = (await findStateFolder(stateDirectory, space)) !== undefined
  const isUnneeded = before !== undefined && hasFiles && keep?.includes(before) === false
  const hasFailed = before !== undefined && hasFiles && failed.includes(before)
  const swap = hasFiles
    ? await findOrOpenSwap(stateDirectory, space, before !== undefined && !isUnneeded, signal)
    : undefined
  if (before !== undefined && swap?.isNeeded) return swap.finish(isUnneeded ? undefined : before, signal, hasFailed)
  if (
    isUnneeded ||
    (hasFailed && (await hasSameFiles(data, snapshotPathOf(stateDirectory, space), signal, reserved)))
  ) {
    // Delete first, because a failed migration may have filled the disk.
    for (const name of await listServiceEntries(data, reserved)) await symlinkSafeFs.remove(joinPathBytes(data, name))
    await symlinkSafeFs.sync(data)
  } else if (before !== undefined) {
    // Release the disk space that was reserved for a swap, because on a full disk the new snapshot folder needs that space.
    await reserveDiskSpaceForSwap(stateDirectory, 0)
    await createSnapshotDirectory(stateDirectory, before)
    await moveStateEntries(stateDirectory, { phase: 'out', space: before }, signal)
  }
  if (!hasFiles) return
  await symlinkSafeFs.makeFolder(data)
  if ((await listServiceEntries(data, reserved)).length > 0)
    throw new InstarError('StateDamaged', `The folder ${data} contains files that belong to no state: move them away.`)
  await (swap?.isNeeded
    ? swap.finish(undefined, signal)
    : moveStateEntries(stateDirectory, { phase: 'in', space }, signal))
}

/**
 * Runs steps that each restore one folder, and retries those that failed on a full disk at the end. A later step may delete the files that
 * have filled the disk.
 */
export async function runStepsWithDiskFullRetry(steps: ReadonlyArray<() => Promise<void>>): Promise<void> {
  const failed: Array<() => Promise<void>> = []
  for (const step of steps)
    await step().catch((thrown: unknown) => {
      if (!['DiskFull', 'ENOSPC'].includes(errorCodeOf(thrown))) throw thrown
      failed.push(step)
    })
  for (const step of failed) await step()
}

/** Prepares the return to a snapshot while the service runs, so that a later `occupy` has little left to do. @throws InstarError DiskFull */
export async function prepareSnapshotRestore(
  stateDirectory: string,
  space: string,
  signal: AbortSignal,
  openFiles?: DirectoryCopyInit['openFiles']
): Promise<void> {
  if (fileHelper) return fileHelper.call('prepareSnapshotRestore', stateDirectory, space, signal, openFiles)
  await discardPendingSnapshot(stateDirectory)
  if (findDataFolderOccupant(stateDirectory)?.phase !== 'at' || !existsSync(snapshotPathOf(stateDirectory, space)))
    return
  const swap = await new SnapshotSwap(stateDirectory, space, signal, openFiles).open()
  if (swap.isNeeded) await swap.prepare()
  prepared.set(stateDirectory, { swap, atMs: performance.now() })
}

async function findOrOpenSwap(
  stateDirectory: string,
  space: string,
  savesRoom: boolean,
  signal: AbortSignal
): Promise<SnapshotSwap> {
  const { swap } = takePrepared(stateDirectory) ?? {}
  if (swap?.space === space) return swap
  await discardPendingSnapshot(stateDirectory)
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
): Promise<DirectoryCopyResult> {
  if (fileHelper) return fileHelper.call('prepareSnapshot', stateDirectory, isLive, signal, options)
  const how = { onProgress: undefined, openFiles: undefined, isDurable: isLive, isSuspended: false, ...options }
  try {
    const copy = await findOrBeginCopy(stateDirectory, isLive, signal)
    const [threads, base] = [how.isDurable ? new CompareThreadPool() : undefined, SnapshotBase.find(stateDirectory)]
    takePrepared(stateDirectory)
    prepared.set(stateDirectory, { copy, isLive, threads, atMs: performance.now() })
    const fallbackBase = SnapshotBase.findAside(stateDirectory)
    const done = await copy.catchUp({ ...how, signal, threads, base, fallbackBase, flushesEarly: isLive })
    if (how.isDurable && done.files > 0) await reserveDiskSpaceForSwap(stateDirectory, 256 * 1024 + 16 * done.files)
    return done
  } catch (thrown) {
    await discardPendingSnapshot(stateDirectory)
    throw thrown
  }
}

/** Returns the `DirectoryCopy` that is filling the unfinished snapshot, or starts a new one. */
async function findOrBeginCopy(stateDirectory: string, isLive: boolean, signal: AbortSignal): Promise<DirectoryCopy> {
  const [from, to] = [dataFolderOf(stateDirectory), pendingSnapshotPathOf(stateDirectory)]
  const begun = prepared.get(stateDirectory)?.copy
  if (begun !== undefined && existsSync(to)) return begun
  await discardPendingSnapshot(stateDirectory)
  await symlinkSafeFs.makeFolder(to)
  const [base, reserved] = [SnapshotBase.find(stateDirectory), listReservedNames(stateDirectory)]
  return new DirectoryCopy({ from, to, reserved, signal, isLive, leavesRoom: true, base })
}

/** Whether the data is so large that a rehearsal should use an overlay instead of a copy. False for an image's root, which already is an overlay. */
export async function isDataFolderLarge(directory: string): Promise<boolean> {
  if (isImageRootVolume(basename(directory))) return false
  return (
    ((await measureFolderBytesWithinBudget(dataFolderOf(directory), { left: largeFolderThresholds.entries })) ??
      Infinity) > largeFolderThresholds.bytes
  )
}

/**
 * Creates a rehearsal's data folder as the upper (writable) layer of an overlay. The new folder takes the real folder's owner and mode,
 * because the overlay's top directory inherits both from its upper layer.
 */
export async function createOverlayUpperFolder(copy: string, real: string): Promise<void> {
  if (fileHelper) return fileHelper.call('createOverlayUpperFolder', copy, real)
  await symlinkSafeFs.makeFolder(dataFolderOf(copy))
  await copyFolderPermissions(real, dataFolderOf(copy), 'source')
}

/** Returns the sizes of snapshots in bytes. A hard-linked file adds only to the size of the first snapshot that contains it. */
export async function measureSnapshotSizes(stateDirectory: string, spaces: readonly string[]): Promise<number[]> {
  if (fileHelper) return fileHelper.call('measureSnapshotSizes', stateDirectory, spaces)
  const [sizes, seen] = [new Array<number>(), new Set<number>()]
  for (const space of spaces) {
    // The root file system of an earlier image has no snapshot. Its files stay in that volume's own data folder until their state is deleted.
    const isInFolder = isImageRootVolume(basename(stateDirectory)) && isStateInDataFolder(stateDirectory, space)
    const path = isInFolder ? dataFolderOf(stateDirectory) : snapshotPathOf(stateDirectory, space)
    sizes.push((await measureFolderBytesWithinBudget(path, { left: Infinity }, seen)) ?? 0)
  }
  return sizes
}

/** Returns the size in bytes that a snapshot of the data folder would have. */
export async function measureDataFolderBytes(stateDirectory: string): Promise<number> {
  const data = dataFolderOf(stateDirectory)
  const store = snapshotStoreOf(stateDirectory)
  return (await measureFolderBytes(data)) - (isInsideFolder(data, store) ? await measureFolderBytes(dirname(store)) : 0)
}

/** Deletes an unfinished snapshot, and the work of `prepareSnapshotRestore`. @param keptMs a snapshot that was prepared within this time is not deleted */
export async function discardPendingSnapshot(stateDirectory: string, keptMs = 0): Promise<void> {
  const { copy, atMs = 0 } = prepared.get(stateDirectory) ?? {}
  if (copy !== undefined && performance.now() - atMs < keptMs) return
  takePrepared(stateDirectory)
  if (fileHelper) return fileHelper.call('discardPendingSnapshot', stateDirectory, keptMs)
  await symlinkSafeFs.remove(dirname(pendingSnapshotPathOf(stateDirectory)))
  const occupant = findDataFolderOccupant(stateDirectory)
  if (occupant === undefined || occupant.phase === 'at') await discardSnapshotSwap(stateDirectory)
  // If a snapshot was interrupted just before completion, its folder is already named after the current state. Delete that folder, because
  // the next snapshot needs the name.
  if (occupant?.phase === 'at') await symlinkSafeFs.remove(snapshotPathOf(stateDirectory, occupant.space))
}

function takePrepared(stateDirectory: string): PreparedWork | undefined {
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
  invariant(isStateInDataFolder(stateDirectory, from), 'only the state in the data folder gets a snapshot')
  const files = pendingSnapshotPathOf(stateDirectory)
  const kept = snapshotPathOf(stateDirectory, from)
  try {
    const copy = await findOrBeginCopy(stateDirectory, true, signal)
    await symlinkSafeFs.makeFolder(dirname(kept))
    await copy.finish({ signal, onProgress: undefined, isDurable: prepared.get(stateDirectory)?.isLive ?? true })
    await symlinkSafeFs.rename(files, kept)
    await Promise.all([dirname(kept), snapshotStoreOf(stateDirectory)].map(symlinkSafeFs.sync))
    await setDataFolderOccupant(stateDirectory, { phase: 'at', space: to })
    // Do not delete the now empty folder in which the snapshot was prepared, because that would lengthen the pause for callers.
    takePrepared(stateDirectory)
    cacheSnapshotFingerprints(stateDirectory, kept, copy.fingerprints.values())
  } catch (thrown) {
    await discardPendingSnapshot(stateDirectory)
    throw thrown
  }
}

/**
 * Moves the snapshots to the peer's disk, if they lie inside a folder that the operator has bound. In that folder, a container could make
 * them unreadable, or change the owner of all their files.
 */
export async function moveSnapshotsToPeerDisk(directory: string, signal: AbortSignal): Promise<void> {
  const { folder = '', store } = findFolderBinding(directory) ?? {}
  if (store === undefined || !isInsideFolder(folder, store)) return
  if (fileHelper) return fileHelper.call('moveSnapshotsToPeerDisk', directory, signal)
  for (const name of ['files', 'aside'].filter(each => existsSync(join(store, each)))) {
    const [from, to] = [join(store, name), join(directory, name)]
    await symlinkSafeFs.remove(to)
    await symlinkSafeFs.makeFolder(to)
    await new DirectoryCopy({ from, to, signal, isDurable: true }).finish()
  }
  await symlinkSafeFs.sync(directory)
  await writeFolderBinding(directory, folder)
  await symlinkSafeFs.remove(store)
  if (symlinkSafeFs.list(dirname(store)).length === 0) await symlinkSafeFs.remove(dirname(store))
}

/** Lists the paths below `folder` that a snapshot lacks. It searches only `depth` levels deep, because calls are paused meanwhile. */
export async function listPathsAddedSinceSnapshot(folder: string, snapshot: string, depth = 3): Promise<string[]> {
  // The result only adds detail to a warning, so a folder that cannot be listed counts as empty.
  const list = (path: string) => readdir(path, { withFileTypes: true }).catch(() => [])
  const known = new Set((await list(snapshot)).map(each => each.name))
  const entries = (await list(folder)).filter(each => isServiceEntry(each.name))
  let added = entries.map(each => each.name).filter(name => !known.has(name))
  for (const { name } of entries.filter(each => depth > 1 && each.isDirectory() && known.has(each.name)))
    added = added.concat(
      (await listPathsAddedSinceSnapshot(join(folder, name), join(snapshot, name), depth - 1)).map(each =>
        join(name, each)
      )
    )
  return added
}

/** Returns the folder of the snapshot that `prepareSnapshot` fills. */
export function pendingSnapshotPathOf(stateDirectory: string): string {
  return join(snapshotStoreOf(stateDirectory), 'snapshot', 'files')
}

/** Moves all entries of a state into or out of the data folder. It continues an interrupted move. */
async function moveStateEntries(
  stateDirectory: string,
  occupant: DataFolderOccupant,
  signal: AbortSignal
): Promise<void> {
  const { phase, space, move: id = randomBytes(8).toString('hex') } = occupant
  const [data, own] = [dataFolderOf(stateDirectory), snapshotPathOf(stateDirectory, space)]
  const [from, to] = phase === 'in' ? [own, data] : [data, own]
  const reserved = listReservedNames(stateDirectory)
  for (const path of [dirname(own), snapshotStoreOf(stateDirectory)]) await symlinkSafeFs.sync(path)
  await setDataFolderOccupant(stateDirectory, { phase, space, move: id })
  await copyFolderPermissions(from, to, phase === 'in' ? 'target' : 'source')
  // Between file systems, the entries are copied. The copy is renamed once it is complete.
  const [unfinished, complete] = [join(to, `.instar-moving-${id}`), join(to, `.instar-moved-${id}`)]
  await symlinkSafeFs.remove(unfinished)
  if (!existsSync(complete) && !(await moveEntriesByRename(from, to, phase, reserved))) {
    await symlinkSafeFs.makeFolder(unfinished)
    await new DirectoryCopy({ from, to: unfinished, reserved, signal, isDurable: true }).finish()
    await symlinkSafeFs.rename(unfinished, complete)
  }
  if (existsSync(complete)) {
    await symlinkSafeFs.sync(to)
    for (const name of await listServiceEntries(complete, reserved))
      await symlinkSafeFs.remove(joinPathBytes(from, name))
    await symlinkSafeFs.sync(from)
    invariant(await moveEntriesByRename(complete, to, phase, reserved), 'a folder is on the file system of its parent')
    await symlinkSafeFs.remove(complete)
  }
  if (phase === 'out') await excludeAsSnapshotBase(own)
  for (const path of [to, from]) await symlinkSafeFs.sync(path)
  if (phase === 'out') return setDataFolderOccupant(stateDirectory, { phase: 'gone', space })
  await recordMoveComplete(stateDirectory, space)
  await symlinkSafeFs.remove(own)
}

/**
 * Moves all entries of a folder by renaming them. Returns false if some are left, because the target is on another file system. During a
 * move, another process such as a cron job may create an entry in the data folder. If the state has an entry with the same name, the new
 * entry is given a `.stray` suffix.
 */
export async function moveEntriesByRename(
  from: string,
  to: string,
  phase: DataFolderOccupant['phase'],
  reserved: readonly string[]
): Promise<boolean> {
  let isComplete = true
  for (const name of await listServiceEntries(from, reserved)) {
    let target = joinPathBytes(to, name)
    if ((await lstat(target).catch(ignoreMissingFile)) !== undefined) {
      const stray = Buffer.concat([target, Buffer.from(`.stray-${randomBytes(4).toString('hex')}`)])
      if (phase === 'in') await symlinkSafeFs.rename(target, stray)
      else target = stray
    }
    if (!(await maybeRenameEntry(joinPathBytes(from, name), target))) isComplete = false
  }
  return isComplete
}
