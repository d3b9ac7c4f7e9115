import { randomBytes } from 'node:crypto'
import { lstatSync, type Stats } from 'node:fs'
import { chmod, constants, copyFile, rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { formatSize, InstarError } from '@instar/formats'
import { measureFreeDiskBytes, symlinkSafeFs } from '@instar/disk'
import { latin1PathToBuffer, toLatin1Path, type ScannedEntry } from './scan-directory.js'
import { writeFileDifferences, type WriteDifferencesInit } from './write-differences.js'

/** A file above this size counts as large, and is copied in chunks with pauses between them. */
export const largeFileBytes = 1024 * 1024

/**
 * Copies the contents of a file, and preserves the holes of a sparse file. Returns whether it has written anything.
 * @param source a path that `symlinkSafeFs` has pinned to an open file
 */
export async function copyFileContents(
  source: Buffer,
  { size, blocks }: Stats,
  target: Buffer,
  { isNew, ...how }: Omit<WriteDifferencesInit, 'source' | 'target' | 'size'> & { readonly isNew: boolean }
): Promise<boolean> {
  if (isNew && size <= Math.min(largeFileBytes, blocks * 512)) {
    await symlinkSafeFs.at(target, name => copyFile(source, name, constants.COPYFILE_FICLONE | constants.COPYFILE_EXCL))
    return true
  }
  if (!isNew && (lstatSync(target).mode & 0o200) === 0) await symlinkSafeFs.on(target, file => chmod(file, 0o600))
  if (size > largeFileBytes && (await symlinkSafeFs.at(target, name => maybeReflink(source, name)))) return true
  if (isNew) await symlinkSafeFs.create(target)
  return (await symlinkSafeFs.on(target, file => writeFileDifferences({ ...how, size, source, target: file }))) || isNew
}

/**
 * Checks that copies of these entries of the folder `from` fit into the folder `to`. Reflinks (copy-on-write clones) need no space.
 * @throws InstarError DiskFull
 */
export async function assertDiskSpaceForCopy(
  entries: readonly ScannedEntry[],
  from: string,
  to: string,
  spare: number
): Promise<void> {
  const files = entries.filter(each => each.stats.isFile())
  const [free, needed] = [
    await measureFreeDiskBytes(to),
    files.reduce((sum, each) => sum + each.stats.blocks * 512, spare)
  ]
  if (free >= needed || needed === spare) return
  const { path } = files.reduce((a, b) => (b.stats.size > a.stats.size ? b : a))
  const probe = join(to, `.probe${randomBytes(8).toString('hex')}`)
  const canClone = await symlinkSafeFs.on(latin1PathToBuffer(toLatin1Path(from) + path), file =>
    symlinkSafeFs.at(probe, name => maybeReflink(file, name))
  )
  await symlinkSafeFs.remove(probe)
  if (canClone && free >= spare) return
  // A rollback must not leave out a volume, so its error omits this advice. For a rollback, `spare` is 0.
  const orKeep = ', or mark a volume of media as kept with `instar service volume keep <volume>`'
  throw new InstarError(
    'DiskFull',
    `A copy of ${from} needs ${formatSize(needed)}, but the disk that holds ${to} has ${formatSize(free)} free: free some space${spare === 0 ? '' : orKeep}.`,
    { detail: { path: to } }
  )
}

/**
 * Tries to clone a file with a reflink, and returns whether that worked. A failed clone deletes its target, so the clone is made under a
 * temporary name.
 */
async function maybeReflink(source: Buffer, target: Buffer): Promise<boolean> {
  const clone = latin1PathToBuffer(`${dirname(target.toString('latin1'))}/.clone${randomBytes(8).toString('hex')}`)
  try {
    await copyFile(source, clone, constants.COPYFILE_FICLONE_FORCE | constants.COPYFILE_EXCL)
  } catch {
    // Most file systems cannot clone files. If the clone has failed for another reason, the ordinary copy that follows reports the problem.
    return false
  }
  await rename(clone, target)
  return true
}
