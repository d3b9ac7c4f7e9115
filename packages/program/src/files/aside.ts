// The folder `aside` of a store holds data on which a version has run, and which no state has any more (R24). Only the operator deletes
// that data. A retry often leaves the same files again, and these are kept only once.

import { randomBytes } from 'node:crypto'
import { lstatSync, readdirSync } from 'node:fs'
import { dirname } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { InstarError, invariant, sizeWords } from '@instar/core'
import { fileHelper, freeBytes, noLinks } from '@instar/disk'
import { listSetAside, makeAsidePath } from '@instar/simulator-runtime/host'
import { dataFolderOf, storeOf } from './binding.js'
import { hasSameFiles } from './compare-folders.js'
import { directoryOf, findDirectory, inside, isClosed } from './directories.js'

/** Sets the files of a state aside, in a state directory or the directory of a volume. Returns their new path. It is safe to repeat. */
export async function setFilesAside(directory: string, space: string, version: number): Promise<string | undefined> {
  const files = await findDirectory(directory, space)
  if (files === undefined) return undefined
  invariant(files !== dataFolderOf(directory), 'the state in the data folder is in use')
  const path = await makeAsidePath(storeOf(directory), space, version)
  await noLinks.rename(files, path)
  await noLinks.sync(dirname(path))
  return path
}

/** Like {@link setFilesAside}. It then deletes the folders that earlier attempts of the version have left with exactly the same files. */
export async function setFilesAsideOnce(
  directory: string,
  space: string,
  version: number,
  signal: AbortSignal
): Promise<void> {
  const newest = await setFilesAside(directory, space, version)
  if (newest === undefined) return
  for (const { path } of listSetAside(storeOf(directory)).filter(each => each.version === version)) {
    if (path === newest || !(await hasSameFiles(path, newest, signal))) continue
    // A partly deleted folder must not look like data.
    const doomed = directoryOf(directory, `unused.${randomBytes(8).toString('hex')}`)
    await noLinks.rename(path, doomed)
    await noLinks.remove(doomed)
  }
}

/**
 * Checks that a further attempt of a version cannot fill a disk. Each disk needs twice the room that the earlier attempts take on it.
 *
 * @param directories the directories of all parts of the state
 * @param due the states of earlier attempts that are not set aside yet
 * @throws InstarError DiskFull
 */
export async function assertRoomForRetry(
  directories: readonly string[],
  version: number,
  due: readonly string[]
): Promise<void> {
  const paths = directories.flatMap(directory => [
    ...listSetAside(storeOf(directory)).flatMap(each => (each.version === version ? each.path : [])),
    ...due.map(space => directoryOf(directory, space))
  ])
  const disks = Map.groupBy(paths, path => lstatSync(path, { throwIfNoEntry: false })?.dev)
  disks.delete(undefined)
  for (const onDisk of disks.values()) {
    const [path = ''] = onDisk
    const [used, free] = [await sizeOfUnshared(onDisk), await freeBytes(dirname(path))]
    if (free < 2 * used)
      throw new InstarError(
        'DiskFull',
        `Earlier attempts of version ${version} have set ${sizeWords(used)} aside, and the disk has only ${sizeWords(free)} free for another one: free some space, or move that data away. \`instar status\` lists it.`,
        { detail: { path } }
      )
  }
}

/** Returns the bytes that these files and folders take on the disk, without the files that have a name elsewhere too. */
export async function sizeOfUnshared(paths: readonly string[]): Promise<number> {
  if (fileHelper) return fileHelper.call('sizeOfUnshared', paths)
  const waiting: Buffer[] = paths.map(each => Buffer.from(each))
  const namesByInode = new Map<number, number>()
  let bytes = 0
  for (let path; (path = waiting.pop()) !== undefined;) {
    const found = lstatSync(path, { throwIfNoEntry: false })
    if (found === undefined) continue
    const names = (namesByInode.get(found.ino) ?? 0) + 1
    if (found.isDirectory() || names >= found.nlink) bytes += found.blocks * 512
    else namesByInode.set(found.ino, names)
    if (!found.isDirectory() || isClosed(path)) continue
    for (const name of noLinks.on(path, folder => readdirSync(folder, 'buffer'))) waiting.push(inside(path, name))
    await nextTurn()
  }
  return bytes
}
