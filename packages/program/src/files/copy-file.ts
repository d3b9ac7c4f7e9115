import { randomBytes } from 'node:crypto'
import { lstatSync, type Stats } from 'node:fs'
import { chmod, constants, copyFile, rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { InstarError, sizeWords } from '@instar/core'
import { freeBytes, noLinks } from '@instar/disk'
import { fromText, toBytes, type Entry } from './scan-directory.js'
import { writeDifferences, type Differences } from './write-differences.js'

/** A file above this size counts as large, and is copied in chunks with pauses between them. */
export const chunkBytes = 1024 * 1024

/**
 * Copies the contents of a file, and preserves its holes. Returns whether it has written anything.
 * @param source a path that `noLinks` has pinned to an open file
 */
export async function copyContents(
  source: Buffer,
  { size, blocks }: Stats,
  target: Buffer,
  { isNew, ...how }: Omit<Differences, 'source' | 'target' | 'size'> & { readonly isNew: boolean }
): Promise<boolean> {
  if (isNew && size <= Math.min(chunkBytes, blocks * 512)) {
    await noLinks.at(target, name => copyFile(source, name, constants.COPYFILE_FICLONE | constants.COPYFILE_EXCL))
    return true
  }
  if (!isNew && (lstatSync(target).mode & 0o200) === 0) await noLinks.on(target, file => chmod(file, 0o600))
  if (size > chunkBytes && (await noLinks.at(target, name => isCloned(source, name)))) return true
  if (isNew) await noLinks.create(target)
  return (await noLinks.on(target, file => writeDifferences({ ...how, size, source, target: file }))) || isNew
}

/** Checks that copies of these entries of `from` fit into the folder `to`. Reflinks need no space. @throws InstarError DiskFull */
export async function assertRoomFor(entries: readonly Entry[], from: string, to: string, spare: number): Promise<void> {
  const files = entries.filter(each => each.stats.isFile())
  const [free, needed] = [await freeBytes(to), files.reduce((sum, each) => sum + each.stats.blocks * 512, spare)]
  if (free >= needed || needed === spare) return
  const { path } = files.reduce((a, b) => (b.stats.size > a.stats.size ? b : a))
  const probe = join(to, `.probe${randomBytes(8).toString('hex')}`)
  const canClone = await noLinks.on(toBytes(fromText(from) + path), file =>
    noLinks.at(probe, name => isCloned(file, name))
  )
  await noLinks.remove(probe)
  if (canClone && free >= spare) return
  // Omit this advice for a rollback, which is the case without spare space, because a rollback must not leave out a volume.
  const orKeep = ', or mark a volume of media as kept with `instar service volume keep <volume>`'
  throw new InstarError(
    'DiskFull',
    `A copy of ${from} needs ${sizeWords(needed)}, but the disk that holds ${to} has ${sizeWords(free)} free: free some space${spare === 0 ? '' : orKeep}.`,
    { detail: { path: to } }
  )
}

/**
 * Tries to clone a file with a reflink, and returns whether that worked. A failed clone deletes its target, so the clone is made under a
 * temporary name.
 */
async function isCloned(source: Buffer, target: Buffer): Promise<boolean> {
  const clone = toBytes(`${dirname(target.toString('latin1'))}/.clone${randomBytes(8).toString('hex')}`)
  try {
    await copyFile(source, clone, constants.COPYFILE_FICLONE_FORCE | constants.COPYFILE_EXCL)
  } catch {
    // Most file systems cannot clone files. Any other problem shows when the file is read.
    return false
  }
  await rename(clone, target)
  return true
}
