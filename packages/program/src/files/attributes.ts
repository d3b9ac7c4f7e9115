// A rollback must restore more than the contents of files. Some services keep data in extended attributes. Linux stores ACLs there too, and
// a file that loses its ACL can give its group more rights than before.

import { isUtf8 } from 'node:buffer'
import { accessSync, constants, lstatSync, type Stats } from 'node:fs'
import { chmod, lchown, utimes } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { errorCodeOf, InstarError, messageOf } from '@instar/formats'
import type * as Xattr from '@napi-rs/xattr'
import { symlinkSafeFs } from '@instar/disk'

/** The extended attributes that are copied. All others belong to the machine's security policy, or to one kind of file system. */
const copiedNames = /^(user\.|trusted\.|system\.posix_acl_)/
/** Matches the extended attributes that are not copied from a state's top folder. They describe that particular folder, and not the data in it. */
const folderSpecificNames = /^\w+\.(instar|overlay)\./
/**
 * An extended attribute that marks a copy whose top folder has all attributes of the original. Instar 0.4.0 copied no attributes of the top
 * folder. So restoring a copy without this mark must not remove the ACL of the live folder.
 */
const completeMark = 'user.instar.complete'

let addon: typeof Xattr | undefined
// Load the addon now, because a confined process cannot load native code after it has been locked down.
if (process.platform === 'linux' && process.execArgv.includes('--allow-addons')) xattr()

/** Copies the owner, mode, extended attributes and modification time of `source` to `target`. `wanted` holds the stats of `source`. */
export async function copyFileAttributes(source: Buffer, wanted: Stats, target: Buffer): Promise<void> {
  const { uid, gid, mode, mtimeMs } = symlinkSafeFs.at(target, entry => lstatSync(entry))
  const hasOtherOwner = uid !== wanted.uid || gid !== wanted.gid
  if (hasOtherOwner) await setOwner(target, wanted.uid, wanted.gid)
  if (wanted.isSymbolicLink()) return
  // Keep a directory writable, because later rounds of the copy must still fill it.
  if (
    (await replaceExtendedAttributes(target, loadExtendedAttributes(source))) ||
    hasOtherOwner ||
    mode !== wanted.mode
  )
    await symlinkSafeFs.on(target, pinned => chmod(pinned, (wanted.mode & 0o7777) | (wanted.isFile() ? 0 : 0o700)))
  if (wanted.isFile() && Math.abs(mtimeMs - wanted.mtimeMs) > 0.002)
    await symlinkSafeFs.on(target, pinned => utimes(pinned, wanted.atimeMs / 1000, wanted.mtimeMs / 1000))
}

/** All attributes of a folder, in a form that JSON can store. */
export type FolderAttributes = [uid: number, gid: number, mode: number, extended: Array<[string, string]>]

/** Sets the owner, mode and extended attributes of a folder, as far as this process is permitted to. */
export async function setFolderAttributes(folder: Buffer, [uid, gid, mode, extended]: FolderAttributes): Promise<void> {
  await setFolderOwner(folder, uid, gid)
  await replaceExtendedAttributes(
    folder,
    extended.filter(([name]) => copiedNames.test(name))
  ).catch(ignoreOwnershipError)
  await setFolderMode(folder, mode)
}

/**
 * Copies the owner, mode, ACLs and extended attributes from one state's top folder to another's, as far as this process is permitted to
 * (R26).
 * @param live which of the two folders the service uses. A folder that the service does not use is a copy
 */
export async function copyFolderPermissions(
  source: string,
  target: string,
  live: 'source' | 'target' | 'neither'
): Promise<void> {
  const [{ uid, gid, mode }, folder] = [lstatSync(source), Buffer.from(target)]
  const wanted = loadExtendedAttributes(Buffer.from(source))
  await setFolderOwner(folder, uid, gid)
  const isComplete = (live === 'source' || wanted.has(completeMark)) && maybeCopyTopAttributes(wanted, folder)
  // Keep the folder writable unless this process is root, because only root can move the entries of a write-protected folder.
  await setFolderMode(folder, process.geteuid?.() === 0 ? mode : mode | 0o700)
  maybeSetAttribute(folder, completeMark, isComplete && live !== 'target' ? '31' : undefined)
}

/** Tries to give a folder exactly these attributes, and returns whether that succeeded. */
function maybeCopyTopAttributes(wanted: ReadonlyMap<string, string>, folder: Buffer): boolean {
  const present = loadExtendedAttributes(folder)
  return [...new Set([...wanted.keys(), ...present.keys()])]
    .filter(name => !folderSpecificNames.test(name) && wanted.get(name) !== present.get(name))
    .map(name => maybeSetAttribute(folder, name, wanted.get(name)))
    .every(Boolean)
}

/** Sets or removes one attribute, and returns whether that was possible. */
function maybeSetAttribute(path: Buffer, name: string, value: string | undefined): boolean {
  if (process.platform !== 'linux') return false
  try {
    if (value === undefined) symlinkSafeFs.at(path, entry => xattr().removeAttributeSync(entry.toString(), name))
    else setExtendedAttributes(path, [[name, value]])
    return true
  } catch {
    // This fails if the folder belongs to another user, if its disk cannot store the value, or if an ACL names a user who does not exist in
    // the containers.
    return false
  }
}

async function setFolderOwner(folder: Buffer, uid: number, gid: number): Promise<void> {
  // Leave the folder's owner unchanged if the peer's user is not in the folder's group. Only root can have set that group. The copy lacks
  // the group, so the peer could not restore it later.
  if (process.geteuid?.() !== 0 && process.getgroups?.().includes(lstatSync(folder).gid) === false) return
  await setOwner(folder, uid, gid)
}

async function setFolderMode(folder: Buffer, mode: number): Promise<void> {
  // Skip a needless chmod, because each chmod clears the setgid bit if this process is not in the folder's group.
  if (lstatSync(folder).mode !== mode)
    await symlinkSafeFs.on(folder, pinned => chmod(pinned, mode & 0o7777)).catch(ignoreOwnershipError)
}

/** Sets the user and the group of an entry. If this process may not set the user, it tries the group alone. */
export async function setOwner(path: Buffer, uid: number, gid: number): Promise<void> {
  await symlinkSafeFs
    .at(path, entry =>
      lchown(entry, uid, gid).catch((error: unknown) => {
        ignoreOwnershipError(error)
        return lchown(entry, -1, gid)
      })
    )
    .catch(ignoreOwnershipError)
}

/**
 * Ignores the errors that occur when this process is not permitted to change a file's owner, which needs root. The service runs as the same
 * user as this process, so it can use the copied file anyway.
 */
function ignoreOwnershipError(error: unknown): void {
  if (!['EPERM', 'EINVAL'].includes(errorCodeOf(error))) throw error
}

/**
 * Returns the extended attributes of an entry, with hexadecimal values and with ACLs last. Finds attributes only on Linux, and only if the
 * path is valid UTF-8.
 */
export function loadExtendedAttributes(path: Buffer): Map<string, string> {
  if (process.platform !== 'linux' || !isUtf8(path)) return new Map()
  const { listAttributesSync, getAttributeSync } = xattr()
  try {
    // The library for extended attributes does not follow a symbolic link at the end of a path.
    return symlinkSafeFs.at(path, entry => {
      const file = entry.toString()
      const names = listAttributesSync(file).filter(name => copiedNames.test(name))
      return new Map(
        names
          .sort()
          .reverse()
          .map(name => [name, getAttributeSync(file, name)?.toString('hex') ?? ''])
      )
    })
  } catch (error) {
    // The running service has just deleted or replaced the entry, or the file system has no attributes (ENOTSUP).
    if (['ENOENT', 'ENOTDIR', 'ELOOP'].includes(errorCodeOf(error)) || /os error (2|20|95)\)/.test(messageOf(error)))
      return new Map()
    throw error
  }
}

/** Sets attributes that {@link loadExtendedAttributes} has returned. */
export function setExtendedAttributes(path: Buffer, attributes: Iterable<readonly [string, string]>): void {
  for (const [name, value] of attributes)
    symlinkSafeFs.at(path, entry => xattr().setAttributeSync(entry.toString(), name, Buffer.from(value, 'hex')))
}

/** Returns the ACLs of an entry, in the form of {@link loadExtendedAttributes}. */
export function listAcls(path: Buffer): Array<[string, string]> {
  return [...loadExtendedAttributes(path)].filter(([name]) => name.startsWith('system.'))
}

/** Returns the reason why a rollback could not restore an entry of the folder `root`, with a remedy. Returns `undefined` if it could. */
export function describeUnrestorableEntry(path: string | Buffer, stats: Stats, root: Stats): string | undefined {
  const isFolder = stats.isDirectory()
  if (isFolder && stats.dev !== root.dev)
    return `${path.toString()} is a mount point, so move its files into the data folder`
  try {
    // Require write access only for another user's folder, because this process can make its own folders writable.
    accessSync(path, constants.R_OK | (isFolder && stats.uid !== process.geteuid?.() ? constants.W_OK : 0))
    return undefined
  } catch (error) {
    if (errorCodeOf(error) !== 'EACCES') throw error
    return `the peer's user may not ${isFolder ? 'change' : 'read'} ${path.toString()}, so give it to that user with chown`
  }
}

/** Replaces the extended attributes of an entry, and returns whether they differed. If so, the caller must set the mode again. */
async function replaceExtendedAttributes(target: Buffer, wanted: Iterable<[string, string]>): Promise<boolean> {
  const present = loadExtendedAttributes(target)
  if ([...wanted].join() === [...present].join()) return false
  // Extended attributes can be set only on a writable entry. Setting an ACL can remove the write permission, so ACLs are set last.
  await symlinkSafeFs.on(target, pinned => chmod(pinned, 0o700))
  try {
    for (const name of present.keys())
      symlinkSafeFs.at(target, entry => xattr().removeAttributeSync(entry.toString(), name))
    setExtendedAttributes(target, wanted)
  } catch (cause) {
    const what = `The extended attributes for ${target.toString()} cannot be copied (${messageOf(cause)})`
    const remedy = messageOf(cause).includes('os error 22)')
      ? "remove the users and groups that the containers lack from the original's ACL, or keep its volume"
      : 'keep the peer on a disk that can store them'
    throw new InstarError('AccessDenied', `${what}: ${remedy}.`, { cause })
  }
  return true
}

/** Loads the native code now, for a process that will lose the right to read the files of Instar. */
export function preloadXattrAddon(): void {
  if (process.platform === 'linux') xattr()
}

/** Loads the native addon on first use, because most services have no files. */
function xattr(): typeof Xattr {
  return (addon ??= createRequire(import.meta.url)('@napi-rs/xattr') as typeof Xattr)
}
