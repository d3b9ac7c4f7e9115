// Lists and syncs the entries of a service's folder. The service controls their names and kinds, so all access is safe from symbolic links.

import { accessSync, constants, lstatSync } from 'node:fs'
import { readdir } from 'node:fs/promises'
import { errorCodeOf, ignoreMissingFile } from '@instar/formats'
import { fileHelper, symlinkSafeFs } from '@instar/disk'
import { claimFileName, snapshotsFolderName } from './binding.js'

/** The entries at the top of an operator's folder that do not belong to the service. They are never copied, moved or deleted. */
export const reservedNames: readonly string[] = ['lost+found', claimFileName, snapshotsFolderName]

/** Whether an entry at the top of a folder that the operator has chosen belongs to the service, which means that its name is not reserved. */
export function isServiceEntry(name: string): boolean {
  return !reservedNames.includes(name)
}

/** Whether the peer's user lacks the permission to list a folder. */
export function isFolderUnreadable(path: string | Buffer): boolean {
  try {
    accessSync(path, constants.R_OK | constants.X_OK)
    return false
  } catch (error) {
    return errorCodeOf(error) === 'EACCES'
  }
}

/**
 * Syncs a directory with everything in it. After that it survives a power loss, and can become the current state.
 *
 * @param sinceMs skips the entries that have not changed since this wall clock time
 * @param reserved the names to skip at the top
 */
export async function syncChangedEntries(
  path: string | Buffer,
  signal: AbortSignal,
  sinceMs = 0,
  reserved = reservedNames
): Promise<void> {
  if (fileHelper) return fileHelper.call('syncChangedEntries', path, signal, sinceMs, reserved)
  signal.throwIfAborted()
  const found = lstatSync(path)
  // Ignore missing entries. A process of the new version may still be migrating its data, and may delete entries meanwhile.
  for (const name of found.isDirectory() ? await listServiceEntries(path, reserved) : [])
    await syncChangedEntries(joinPathBytes(path, name), signal, sinceMs, []).catch(ignoreMissingFile)
  if ((found.isDirectory() || found.isFile()) && found.ctimeMs >= sinceMs) await symlinkSafeFs.sync(path)
}

/** Lists the service's entries in a directory. The names are bytes, because they need not be valid UTF-8. */
export async function listServiceEntries(path: string | Buffer, reserved = reservedNames): Promise<Buffer[]> {
  return (await symlinkSafeFs.on(path, pinned => readdir(pinned, 'buffer'))).filter(
    name => !reserved.includes(name.toString())
  )
}

/** Returns the path of an entry of a directory. */
export function joinPathBytes(path: string | Buffer, name: Buffer): Buffer {
  return Buffer.concat([Buffer.from(path), Buffer.from('/'), name])
}
