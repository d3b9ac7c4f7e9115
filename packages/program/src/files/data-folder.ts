// The data folder has one path for the life of a peer, because much software stores that path (decision 23). An upgrade takes a snapshot
// and then continues in the data folder. A rollback moves the folder's entries out, and the snapshot's entries in. The folder itself is never
// renamed, so it can be a mount point.
//
// The record `meta` alone decides which state is current. After a crash, `occupy` finishes an interrupted move, and then brings that state
// into the data folder. Except during `prepareSnapshot`, no service may run while these functions work.

import { randomBytes } from 'node:crypto'
import { existsSync } from 'node:fs'
import { chmod, lstat, readdir } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { errorCodeOf, InstarError, invariant, unlessMissing } from '@instar/core'
import { fileHelper, isInside, noLinks, sizeOfFolder } from '@instar/disk'
import { copyAccess } from './attributes.js'
import { DirectoryCopy, type DirectoryCopyInit } from './copy-directory.js'
import {
  directoryOf,
  entriesOf,
  findDirectory,
  findOccupant,
  inside,
  isOfService,
  makeDirectory,
  partsFileOf,
  setOccupant,
  type Occupant
} from './directories.js'
import { dataFolderOf, findBinding, storeOf, writeBinding } from './binding.js'
import { CompareThreads } from './write-differences.js'

/** Names the state that the data folder must hold. */
export interface Occupation {
  readonly space: string
  /** The states that are still needed. The previous occupant's files are deleted unless it is one of them. Default: all states. */
  readonly keep?: readonly string[] | undefined
}

/** The unfinished snapshot of each state directory. It ends with this process, because a power loss can change a file and keep its times. */
const prepared = new Map<string, { readonly copy: DirectoryCopy; readonly threads: CompareThreads | undefined }>()

/** Whether all files of a state are in the data folder. */
export function isOccupant(stateDirectory: string, space: string): boolean {
  const occupant = findOccupant(stateDirectory)
  return occupant?.phase === 'at' && occupant.space === space
}

/** Brings a state's files into the data folder. If the state has no files, the folder becomes empty. @throws InstarError StateDamaged */
export async function occupy(stateDirectory: string, { space, keep }: Occupation, signal: AbortSignal): Promise<void> {
  if (fileHelper) return fileHelper.call('occupy', stateDirectory, { space, keep }, signal)
  const interrupted = findOccupant(stateDirectory)
  if (interrupted !== undefined && interrupted.phase !== 'at') await move(stateDirectory, interrupted, signal)
  const before = findOccupant(stateDirectory)?.space
  // A crash can leave an outdated directory under the occupant's name.
  if (before !== undefined) await noLinks.remove(directoryOf(stateDirectory, before))
  if (before === space) return
  const data = dataFolderOf(stateDirectory)
  const hasFiles = (await findDirectory(stateDirectory, space)) !== undefined
  if (before !== undefined && hasFiles && keep?.includes(before) === false) {
    // Delete first, because a failed migration may have filled the disk.
    for (const name of await entriesOf(data)) await noLinks.remove(inside(data, name))
    await noLinks.sync(data)
  } else if (before !== undefined) {
    await makeDirectory(stateDirectory, before)
    await move(stateDirectory, { phase: 'out', space: before }, signal)
  }
  if (!hasFiles) return
  await noLinks.makeFolder(data)
  if ((await entriesOf(data)).length > 0)
    throw new InstarError('StateDamaged', `The folder ${data} contains files that belong to no state: move them away.`)
  await move(stateDirectory, { phase: 'in', space }, signal)
}

/**
 * Copies the data folder in advance, so that `takeSnapshot` has to copy only the later changes.
 *
 * @param isLive false in a rehearsal, whose files do not change and need not survive a power loss
 */
export async function prepareSnapshot(
  stateDirectory: string,
  isLive: boolean,
  signal: AbortSignal,
  options?: Pick<DirectoryCopyInit, 'onProgress' | 'openFiles'>
): Promise<void> {
  if (fileHelper) return fileHelper.call('prepareSnapshot', stateDirectory, isLive, signal, options)
  if (findOccupant(stateDirectory) === undefined) return
  const files = unfinishedFilesOf(stateDirectory)
  await discardSnapshot(stateDirectory)
  await noLinks.makeFolder(files)
  const threads = isLive ? new CompareThreads() : undefined
  const copy = new DirectoryCopy({
    from: dataFolderOf(stateDirectory),
    to: files,
    signal,
    isLive,
    isDurable: isLive,
    threads,
    ...options
  })
  await copy.catchUp().catch((thrown: unknown) => {
    threads?.close()
    throw thrown
  })
  prepared.set(stateDirectory, { copy, threads })
}

/** Returns the size in bytes that a snapshot would have. */
export async function sizeOfData(stateDirectory: string): Promise<number> {
  const data = dataFolderOf(stateDirectory)
  const store = storeOf(stateDirectory)
  return (await sizeOfFolder(data)) - (isInside(data, store) ? await sizeOfFolder(dirname(store)) : 0)
}

/** Deletes an unfinished snapshot. */
export async function discardSnapshot(stateDirectory: string): Promise<void> {
  forgetPrepared(stateDirectory)
  if (fileHelper) return fileHelper.call('discardSnapshot', stateDirectory)
  await noLinks.remove(dirname(unfinishedFilesOf(stateDirectory)))
  // A snapshot that was interrupted just before its end already has the occupant's name, which the next snapshot needs.
  const occupant = findOccupant(stateDirectory)
  if (occupant?.phase === 'at') await noLinks.remove(directoryOf(stateDirectory, occupant.space))
}

function forgetPrepared(stateDirectory: string): void {
  prepared.get(stateDirectory)?.threads?.close()
  prepared.delete(stateDirectory)
}

/** Keeps the occupant `from` as a snapshot. The files in the data folder then belong to the new state `to`. */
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
    const begun = existsSync(files) ? prepared.get(stateDirectory)?.copy : undefined
    if (begun === undefined) await discardSnapshot(stateDirectory)
    for (const path of [files, dirname(kept)]) await noLinks.makeFolder(path)
    const data = dataFolderOf(stateDirectory)
    const copy = begun ?? new DirectoryCopy({ from: data, to: files, signal, isLive: true, isDurable: true })
    await copy.finish({ signal, onProgress: undefined })
    await noLinks.rename(files, kept)
    await Promise.all([dirname(kept), storeOf(stateDirectory)].map(noLinks.sync))
    await setOccupant(stateDirectory, { phase: 'at', space: to })
    // The empty folder of the unfinished snapshot stays, because callers would wait while the disk frees it.
    forgetPrepared(stateDirectory)
  } catch (thrown) {
    await discardSnapshot(stateDirectory)
    throw thrown
  }
}

/** Moves the snapshots from inside a bound folder to the peer's disk. A container can close its folder, or give all its files away. */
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

/** Lists the paths below `folder` that a snapshot lacks. It looks only `depth` levels deep, because callers are waiting. */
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

function unfinishedFilesOf(stateDirectory: string): string {
  return join(storeOf(stateDirectory), 'snapshot', 'files')
}

/** Moves all entries of a state into or out of the data folder. It continues an interrupted move. */
async function move(stateDirectory: string, occupant: Occupant, signal: AbortSignal): Promise<void> {
  const { phase, space, move: id = randomBytes(8).toString('hex') } = occupant
  const [data, own] = [dataFolderOf(stateDirectory), directoryOf(stateDirectory, space)]
  const [from, to] = phase === 'in' ? [own, data] : [data, own]
  for (const path of [dirname(own), storeOf(stateDirectory)]) await noLinks.sync(path)
  await setOccupant(stateDirectory, { phase, space, move: id })
  await copyAccess(from, to)
  // Between file systems, the entries are copied. The copy gets its second name once it is complete.
  const [unfinished, complete] = [join(to, `.instar-moving-${id}`), join(to, `.instar-moved-${id}`)]
  await noLinks.remove(unfinished)
  if (!existsSync(complete) && !(await renameEntries(from, to, phase))) {
    await noLinks.makeFolder(unfinished)
    await new DirectoryCopy({ from, to: unfinished, signal, isDurable: true }).finish()
    await noLinks.rename(unfinished, complete)
  }
  if (existsSync(complete)) {
    await noLinks.sync(to)
    for (const name of await entriesOf(complete)) await noLinks.remove(inside(from, name))
    await noLinks.sync(from)
    invariant(await renameEntries(complete, to, phase), 'a folder is on the file system of its parent')
    await noLinks.remove(complete)
  }
  for (const path of [to, from]) await noLinks.sync(path)
  const parts = partsFileOf(stateDirectory, space)
  if (phase === 'in' && existsSync(parts)) await noLinks.remove(parts).then(() => noLinks.sync(dirname(parts)))
  await setOccupant(stateDirectory, { phase: phase === 'in' ? 'at' : 'gone', space })
  if (phase === 'in') await noLinks.remove(own)
}

/**
 * Renames all entries of a folder. Returns false if some are left, because the target is on another file system. During a move, another
 * process such as a cron job may create an entry in the data folder. If the state has the same name, that new entry gets a suffix.
 */
async function renameEntries(from: string, to: string, phase: Occupant['phase']): Promise<boolean> {
  let isComplete = true
  for (const name of await entriesOf(from)) {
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

/** Renames an entry. Returns false if the target is on another file system. */
async function isRenamed(source: Buffer, target: Buffer): Promise<boolean> {
  const found = await lstat(source)
  // Linux moves a directory to another parent only if the directory is writable.
  const isProtected = found.isDirectory() && (found.mode & 0o200) === 0
  if (isProtected) await noLinks.on(source, folder => chmod(folder, found.mode | 0o200))
  let path = source
  try {
    await noLinks.rename(source, target)
    path = target
  } catch (error) {
    if (errorCodeOf(error) !== 'EXDEV') throw error
  }
  if (isProtected) await noLinks.on(path, folder => chmod(folder, found.mode))
  return path === target
}
