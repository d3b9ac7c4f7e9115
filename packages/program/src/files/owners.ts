// Changes the owners of whole folders. In this file, paths are Latin-1 strings (one character per byte), because file names need not be valid UTF-8.

import { appendFileSync, chmodSync, existsSync, lchownSync, lstatSync, readdirSync, type Stats } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { errorCodeOf } from '@instar/formats'
import { fileHelper, isInsideFolder, symlinkSafeFs, syncFolderTree, type DataPaths } from '@instar/disk'
import { dataFolderOf, isFolderUnreadable, reservedNames, snapshotStoreOf } from '@instar/driver/files'
import { containerIdMax, isSubordinateId, type IdMap } from '@instar/sandbox'
import { assertFolderUnused } from './adopted.js'
import {
  copyFolderPermissions,
  listAcls,
  loadExtendedAttributes,
  setExtendedAttributes,
  setOwner
} from './attributes.js'
import { findStateFolder } from './directories.js'
import { latin1PathToBuffer } from './scan-directory.js'

/** The user id and group id that own a file. */
export type FileOwner = readonly [uid: number, gid: number]
type FilePermissions = readonly [...FileOwner, mode: number, ...acls: Array<[name: string, hex: string]>]
/** One line of a backup's list of file owners. `volume` is empty for the data folder, and `space` is the name of a state. */
type OwnersListEntry = readonly [volume: string, space: string, path: string, ...FilePermissions]

/**
 * Recursively changes the owner of a folder's entries, and syncs the change to disk.
 * @param from changes only the entries of this user. Default: the entries of all users but the new owner
 * @param mayOpen whether the folder's mode may change. The mode of a bound folder is the operator's choice (R26)
 */
export async function chownTree(folder: string, [uid, gid]: FileOwner, from?: number, mayOpen = false): Promise<void> {
  if (fileHelper) return fileHelper.call('chownTree', folder, [uid, gid], from, mayOpen)
  const changed = await changePermissionsInTree(folder, ({ mode, ...found }, path) => {
    if (from === undefined ? found.uid === uid : found.uid !== from) return undefined
    // The peer created this folder for a single user. Widen its mode, so that the other users of a container can enter it.
    return [uid, gid, path === '' && uid === 0 && mayOpen ? mode | 0o055 : mode]
  })
  if (changed > 0) await syncFolderTree(folder)
}

/**
 * Copies the permissions of a volume's folder to its snapshots. Call it after the volume is bound to another folder. Otherwise a rollback
 * would give the new folder the permissions of the old folder (R26).
 */
export async function copyPermissionsToSnapshots(directory: string): Promise<void> {
  if (fileHelper) return fileHelper.call('copyPermissionsToSnapshots', directory)
  const [folder, files] = [dataFolderOf(directory), join(snapshotStoreOf(directory), 'files')]
  for (const snapshot of symlinkSafeFs.list(files).map(space => join(files, space))) {
    const { uid } = lstatSync(snapshot)
    await copyFolderPermissions(folder, snapshot, 'source')
    // Give the snapshot its original owner again, because the release that used it may run as a different user.
    await setOwner(Buffer.from(snapshot), uid, -1)
  }
}

/**
 * Shifts the owners and ACLs of folders from the user and group ids that Docker uses to the subordinate ids of a peer's containers (`in`),
 * or back (`out`). It must run as root, and can be repeated after an interruption.
 * @throws if a process uses one of the folders
 */
export async function shiftOwnerIds(
  folders: readonly string[],
  way: 'in' | 'out',
  [users, groups]: readonly [IdMap, IdMap]
): Promise<void> {
  // The peer's own id can also occur among Docker's ids. So root's id, which maps to the peer's id, is shifted in a separate pass. An
  // extended attribute records when the first pass is done. Each pass covers all folders, because they can share files through hard links.
  const pass = async (folder: string, shift: (id: number, map: IdMap) => number): Promise<void> => {
    await changePermissionsInTree(folder, ({ uid, gid, mode }, path) => [
      shift(uid, users),
      shift(gid, groups),
      mode,
      ...shiftAcls(joinBytePath(folder, path), (id, isUser) => shift(id, isUser ? users : groups))
    ])
    await syncFolderTree(folder)
  }
  const mark = (folder: string, text: string) =>
    setExtendedAttributes(Buffer.from(folder), [[shiftMark, Buffer.from(text).toString('hex')]])
  const [first, second] = passes[way]
  const repeated = new Set<string>()
  for (const folder of folders) {
    await assertFolderUnused(folder)
    const last = loadShiftMark(Buffer.from(folder))
    if (last === way) repeated.add(folder)
    // If the folder lacks the extended attribute that marks a shift, inspect its owners' ids to detect an earlier shift. A restored folder
    // lacks the attribute, and so does a parent or subfolder of a shifted folder.
    if (last === '' && way === 'in')
      await changePermissionsInTree(folder, ({ uid }) =>
        passes.out[1](uid, users) === uid ? undefined : void repeated.add(folder)
      )
  }
  for (const folder of folders) mark(folder, repeated.has(folder) ? way : 'begun')
  for (const folder of folders)
    await pass(folder, (id, map) => (repeated.has(folder) && id === map.own ? id : first(id, map)))
  for (const folder of folders) mark(folder, way)
  for (const folder of folders) await pass(folder, second)
}

/** Returns the ACLs of an entry with shifted ids. After a header of 4 bytes, each rule has 8 bytes: a tag, the permissions and an id. */
function shiftAcls(path: Buffer, shift: (id: number, isUser: boolean) => number): Array<[string, string]> {
  const [userTag, groupTag] = [2, 8]
  return listAcls(path).map(([name, hex]) => {
    const acl = Buffer.from(hex, 'hex')
    for (let at = 4; at < acl.length; at += 8)
      if (acl[at] === userTag || acl[at] === groupTag)
        acl.writeUInt32LE(shift(acl.readUInt32LE(at + 4), acl[at] === userTag), at + 4)
    return [name, acl.toString('hex')]
  })
}

const shiftMark = 'user.instar.shifted'
const passes = {
  in: [
    (id, { first }) => (id > 0 && id <= containerIdMax ? first + id - 1 : id),
    (id, { own }) => (id === 0 ? own : id)
  ],
  out: [
    (id, { own }) => (id === own ? 0 : id),
    (id, { first }) => (id >= first && id < first + containerIdMax ? id - first + 1 : id)
  ]
} as const satisfies Record<string, ReadonlyArray<(id: number, map: IdMap) => number>>

/** Whether the owners of a folder have already been shifted to the subordinate ids of a peer's containers. */
export function hasShiftedOwnerIds(folder: string): boolean {
  if (!existsSync(folder)) return false
  return (
    isSubordinateId(lstatSync(folder).uid) ||
    (!isFolderUnreadable(folder) && loadShiftMark(Buffer.from(folder)) === 'in')
  )
}

function loadShiftMark(folder: Buffer): string {
  return Buffer.from(loadExtendedAttributes(folder).get(shiftMark) ?? '', 'hex').toString()
}

/**
 * Records the owners, modes and ACLs of the files that were copied for a backup in a list. Then makes all these files readable for the
 * peer's user, who archives them.
 */
export async function recordAndResetFileOwners(copy: DataPaths): Promise<void> {
  if (fileHelper) return fileHelper.call('recordAndResetFileOwners', copy)
  // The helper process runs as root of the containers. Without it, an ordinary user has copied only its own files, so there are no owners to record.
  if (process.geteuid?.() !== 0) return
  for (const volume of ['', ...symlinkSafeFs.list(copy.volumes)]) {
    const files = join(directoryIn(copy, volume), 'files')
    for (const space of symlinkSafeFs.list(files))
      await changePermissionsInTree(
        join(files, space),
        (found, path) => {
          const { uid, gid, mode } = found
          // Clear setuid and setgid, because the copy gets another owner, and would run as that user.
          const opened = found.isDirectory() ? mode | 0o700 : (mode | 0o400) & ~0o6000
          // Record the ACLs in the list too. The archive also contains them, but with subordinate ids that are valid only on this machine.
          const acls = listAcls(joinBytePath(join(files, space), path))
          if (uid === 0 && gid === 0 && opened === mode && acls.length === 0) return undefined
          appendFileSync(
            copy.owners,
            `${JSON.stringify([volume, space, path, uid, gid, mode, ...acls] satisfies OwnersListEntry)}\n`
          )
          return [0, 0, opened]
        },
        []
      )
  }
}

/** Undoes {@link recordAndResetFileOwners} in a restored peer, and deletes the list. */
export async function restoreRecordedFileOwners(paths: DataPaths): Promise<void> {
  if (!existsSync(paths.owners)) return
  if (fileHelper) return fileHelper.call('restoreRecordedFileOwners', paths)
  const folders = new Map<string, string | undefined>()
  for await (const line of (await open(paths.owners)).readLines()) {
    const [volume, space, path, ...access] = JSON.parse(line) as OwnersListEntry
    const key = `${volume} ${space}`
    if (!folders.has(key)) folders.set(key, await findStateFolder(directoryIn(paths, volume), space))
    const folder = folders.get(key)
    if (folder !== undefined && isInsideFolder(folder, join(folder, path)))
      setPermissions(joinBytePath(folder, path), access)
  }
  for (const folder of folders.values()) if (folder !== undefined) await syncFolderTree(folder)
  await symlinkSafeFs.remove(paths.owners)
  await symlinkSafeFs.sync(paths.root)
}

function directoryIn({ state, volumes }: DataPaths, volume: string): string {
  return volume === '' ? state : join(volumes, volume)
}

/**
 * Applies `change` to the owner and mode of each entry below a folder. Visits a hard-linked file only once, and stays on one file system.
 * Returns the number of changed entries.
 */
async function changePermissionsInTree(
  folder: string,
  change: (found: Stats, path: string) => FilePermissions | undefined,
  reserved = reservedNames
): Promise<number> {
  const [paths, seen, { dev }] = [[''], new Set<number>(), lstatSync(folder)]
  let changed = 0
  for (let path; (path = paths.pop()) !== undefined;) {
    await nextTurn()
    const found = symlinkSafeFs.at(joinBytePath(folder, path), entry => lstatSync(entry))
    if (found.dev !== dev || seen.has(found.ino)) continue
    if (found.nlink > 1) seen.add(found.ino)
    const access = change(found, path)
    if (
      access &&
      access.join() !== [found.uid, found.gid, found.mode].join() &&
      setPermissions(joinBytePath(folder, path), access)
    )
      changed++
    for (const name of found.isDirectory()
      ? symlinkSafeFs.on(joinBytePath(folder, path), each => readdirSync(each, 'latin1'))
      : [])
      if (path !== '' || !reserved.includes(name)) paths.push(`${path}/${name}`)
  }
  return changed
}

function setPermissions(path: Buffer, [uid, gid, mode, ...acls]: FilePermissions): boolean {
  try {
    symlinkSafeFs.at(path, entry => lchownSync(entry, uid, gid))
    setExtendedAttributes(path, acls)
    // Set the mode last, because a change of owner clears the setuid and setgid bits.
    if (lstatSync(path).mode !== mode) symlinkSafeFs.on(path, pinned => chmodSync(pinned, mode))
    return true
  } catch (error) {
    // Skip an entry whose owner does not exist in the containers, a symbolic link (which has no mode), and an entry that the operator has deleted.
    if (['EPERM', 'EINVAL', 'ELOOP', 'ENOENT'].includes(errorCodeOf(error))) return false
    throw error
  }
}

function joinBytePath(folder: string, path: string): Buffer {
  return Buffer.concat([Buffer.from(folder), latin1PathToBuffer(path)])
}
