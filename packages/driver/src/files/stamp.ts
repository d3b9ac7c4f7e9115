// Stamps let the peer detect that its data was replaced, for example by an older copy, without reading any file of the service.
//
// The peer writes each stamp to three places, in this order:
//
// 1. the claim file in an adopted folder, which names the peer that uses the folder. An older copy of that folder brings an older number
//    back.
// 2. the record `stamp/last`, which also describes the data folder.
// 3. the *name* of an empty file in `stamp/`. If an older copy is written over the peer's directory, it replaces the record, but the file
//    with the newer name remains.
//
// A crash can leave each place one number ahead of the next. Data that is moved or copied as a whole keeps matching numbers.

import { lstatSync, opendirSync, statSync, type Stats } from 'node:fs'
import { open, realpath, writeFile } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { InstarError, maybeParseJson, useAndClose } from '@instar/formats'
import { fileHelper, replaceFileAtomically, symlinkSafeFs, writeSynced } from '@instar/disk'
import { isFolderUnreadable, isServiceEntry } from './entries.js'
import { claimFileName, dataFolderOf, findFolderBinding, snapshotStoreOf } from './binding.js'

/** What the peer observes about its data folder, without reading the service's files. */
interface FolderObservation {
  /**
   * Distinguishes this folder from another one at the same path. A running service may empty its folder, and the identity then shows that
   * the folder was not replaced. So a stamp records it only while the service may be running.
   */
  readonly identity?: string | undefined
  readonly hasFiles: boolean
}

interface Stamp extends FolderObservation {
  readonly count: number
}

/** Returns the last stamp. Undefined if there is none, or if it is damaged. */
export function findStamp(stateDirectory: string): Stamp | undefined {
  const stamp = maybeParseJson(symlinkSafeFs.text(join(stateDirectory, 'stamp', 'last')) ?? '') as Stamp | undefined
  return Number.isSafeInteger(stamp?.count) ? stamp : undefined
}

/**
 * Writes a new stamp, which records the current data folder as the valid one.
 * @param service `running` if the service can change its folder before the next stamp
 */
export async function writeStamp(stateDirectory: string, service: 'running' | 'stopped'): Promise<void> {
  const [folder, data] = [join(stateDirectory, 'stamp'), dataFolderOf(stateDirectory)]
  const count = (findStamp(stateDirectory)?.count ?? 0) + 1
  const { identity, hasFiles } = observeFolder(data)
  if (isAdopted(stateDirectory)) await writeFolderClaim(data, await realpath(stateDirectory), count)
  // Recreate the folder for snapshots. It is missing if the operator has told the peer to use a new disk as it is.
  for (const each of [folder, snapshotStoreOf(stateDirectory)]) await symlinkSafeFs.makeFolder(each)
  const stamp: Stamp = { count, hasFiles, identity: service === 'running' ? identity : undefined }
  await symlinkSafeFs.at(join(folder, 'last'), file =>
    replaceFileAtomically(file.toString(), JSON.stringify(stamp), 0o600)
  )
  const [name, ...others] = listStampFileNumbers(stateDirectory).map(each => join(folder, `${each}`))
  for (const other of others) await symlinkSafeFs.remove(other)
  await (name === undefined
    ? symlinkSafeFs.create(join(folder, `${count}`))
    : symlinkSafeFs.rename(name, join(folder, `${count}`)))
  await symlinkSafeFs.sync(folder)
}

/** Deletes all stamps. Call it when the peer's data is replaced on purpose. */
export function removeStamps(stateDirectory: string): Promise<void> {
  return symlinkSafeFs.remove(join(stateDirectory, 'stamp'))
}

/** Whether the last stamp still matches the folder that a running service uses. */
export function isStampCurrent(stateDirectory: string): boolean {
  const [stamp, sight] = [findStamp(stateDirectory), observeFolder(dataFolderOf(stateDirectory))]
  return stamp?.hasFiles === sight.hasFiles && stamp.identity === sight.identity
}

/** Throws if an older copy of the peer's directory was written over that directory. @throws InstarError DataDirectoryDamaged */
export function assertNotOverwrittenByOlderCopy(stateDirectory: string): void {
  const names = listStampFileNumbers(stateDirectory)
  if (names.length < 2 || Math.max(...names) <= (findStamp(stateDirectory)?.count ?? Infinity)) return
  throw new InstarError(
    'DataDirectoryDamaged',
    `An older copy was written over the peer's directory ${dirname(stateDirectory)}, which now mixes old and new files: move the directory away, and put the copy in its place.`
  )
}

/**
 * Returns a message for the operator if the service must not run on the data folder, such as when its disk is not mounted.
 * @param isInUse whether the service has been using this same folder since the peer last recorded the folder in a stamp
 */
export function findDataFolderProblem(stateDirectory: string, isInUse = false): string | undefined {
  const [stamp, data] = [findStamp(stateDirectory), dataFolderOf(stateDirectory)]
  const isClaimed = isAdopted(stateDirectory)
  if (!isClaimed && stamp?.hasFiles !== true) return undefined
  const { identity, hasFiles } = observeFolder(data)
  const remedy = 'mount its disk or put it back, and the peer goes on by itself.'
  const accept = 'To use the folder as it is now, run `instar peer restore --as-is`.'
  if (identity === undefined) return `The data folder ${data} is missing: ${remedy}`
  const claim = isClaimed ? findFolderClaim(data) : undefined
  if ((isClaimed ? claim === undefined : !hasFiles) && !isInUse && identity !== stamp?.identity)
    return `The data folder ${data} is ${hasFiles ? 'not the one that this peer has used' : 'empty'}: ${remedy} ${accept}`
  if (stamp === undefined || claim?.count === undefined || [0, 1].includes(claim.count - stamp.count)) return undefined
  return `The data folder ${data} is ${claim.count < stamp.count ? 'older' : 'newer'} than the peer's directory: put back the one that a copy has replaced. ${accept}`
}

/** Reads the claim file of an adopted folder. The file names the state directory that uses the folder, and holds the number of the last stamp. */
export function findFolderClaim(folder: string): { readonly owner: string; readonly count?: number } | undefined {
  const [owner, count = ''] = symlinkSafeFs.text(join(folder, claimFileName))?.split('\n') ?? []
  if (owner === undefined) return undefined
  return /^\d+$/.test(count) ? { owner, count: Number(count) } : { owner }
}

/**
 * Writes the file that records which peer uses an adopted folder. The file is overwritten in place, because a temporary file would look
 * like a file of the service.
 */
export async function writeFolderClaim(folder: string, owner: string, count: number): Promise<void> {
  if (fileHelper) return fileHelper.call('writeFolderClaim', folder, owner, count)
  const bytes = Buffer.from(`${owner}\n${count}\n`)
  const path = join(folder, claimFileName)
  // Recreate the file unless it is a regular one. The service may have put a link, a pipe or a folder there.
  if (symlinkSafeFs.text(path) === undefined) {
    await symlinkSafeFs.remove(path)
    await symlinkSafeFs.at(path, name => writeFile(name, bytes, { flag: 'wx' }))
  }
  await useAndClose(await symlinkSafeFs.on(path, pinned => open(pinned, 'r+')), file =>
    writeSynced(file, () => file.writeFile(bytes).then(() => file.truncate(bytes.length)))
  )
  await symlinkSafeFs.sync(folder)
}

/** Identifies a folder across reboots, which can change the number of its device. */
export function computeFolderIdentity({ ino, birthtimeMs }: Stats): string {
  return `${ino} ${birthtimeMs}`
}

function observeFolder(folder: string): FolderObservation {
  const found = statSync(folder, { throwIfNoEntry: false })
  if (found?.isDirectory() !== true) return { hasFiles: false }
  // Assume that an unreadable folder has files, because a container restricts a folder's permissions when it stores its data there.
  if (isFolderUnreadable(folder)) return { identity: computeFolderIdentity(found), hasFiles: true }
  const entries = symlinkSafeFs.on(folder, pinned => opendirSync(pinned))
  try {
    let entry = entries.readSync()
    while (entry !== null && !isServiceEntry(entry.name)) entry = entries.readSync()
    return { identity: computeFolderIdentity(found), hasFiles: entry !== null }
  } finally {
    entries.closeSync()
  }
}

function isAdopted(stateDirectory: string): boolean {
  return findFolderBinding(stateDirectory) !== undefined
}

function listStampFileNumbers(stateDirectory: string): number[] {
  const folder = join(stateDirectory, 'stamp')
  return lstatSync(folder, { throwIfNoEntry: false })?.isDirectory() === true
    ? symlinkSafeFs.list(folder).map(Number).filter(Number.isSafeInteger)
    : []
}
