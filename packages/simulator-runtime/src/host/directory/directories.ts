// Directories of classes that keep their state in files (§8). Each state has its own directory, `files/<name of the state>`. The record
// `meta` says which state is current. Directories that `meta` does not mention are deleted.

import { chmod, lstat, mkdir, open, opendir, readdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { closing, errorCodeOf, InstarError, invariant, unlessMissing } from '@instar/core'

const folder = 'files'
const ownerOnly = 0o700

/** Returns the path of a state's directory. Validates the state's name to prevent path traversal. */
export function directoryOf(stateDirectory: string, space: string): string {
  invariant(/^[0-9a-z]+(\.[0-9a-z]+)*$/.test(space), `the space name ${space} is not a valid directory name`)
  return join(stateDirectory, folder, space)
}

/** Creates an empty state directory with owner-only access, and returns its path. Throws if the directory exists. */
export async function makeDirectory(stateDirectory: string, space: string): Promise<string> {
  const path = directoryOf(stateDirectory, space)
  await mkdir(join(stateDirectory, folder), { recursive: true, mode: ownerOnly })
  await mkdir(path, { mode: ownerOnly })
  return path
}

/** Returns the directory of a state, or `undefined` if it has none. */
export async function findDirectory(stateDirectory: string, space: string): Promise<string | undefined> {
  const path = directoryOf(stateDirectory, space)
  // Ignore a symbolic link, which could give the class access to files outside its directory.
  return (await lstat(path).catch(unlessMissing))?.isDirectory() === true ? path : undefined
}

/** Returns the path of an object's directory. @throws InstarError StateDamaged if it is missing */
export async function openDirectory(stateDirectory: string, space: string): Promise<string> {
  const path = await findDirectory(stateDirectory, space)
  if (path === undefined)
    throw new InstarError(
      'StateDamaged',
      `The state in ${stateDirectory} is damaged: the directory ${folder}/${space} with the object's files is missing. Restore it from a copy.`,
      { detail: { directory: stateDirectory } }
    )
  return path
}

/** Syncs a directory with everything in it. After that it survives a power loss, and can become the current state. */
export async function syncDirectory(path: string, signal: AbortSignal): Promise<void> {
  for await (const each of await opendir(path)) {
    signal.throwIfAborted()
    const inside = join(path, each.name)
    if (each.isDirectory()) await syncDirectory(inside, signal)
    else if (each.isFile()) await syncOne(inside)
  }
  await syncOne(path)
}

/** Deletes every directory for which `isNamed` returns false. Ends early when `signal` aborts. */
export async function deleteOtherDirectories(
  stateDirectory: string,
  isNamed: (space: string) => boolean,
  signal: AbortSignal
): Promise<void> {
  for (const space of (await readdir(join(stateDirectory, folder)).catch(unlessMissing)) ?? []) {
    if (signal.aborted) return
    if (isNamed(space)) continue
    await removeDirectory(join(stateDirectory, folder, space))
  }
}

/** Deletes a directory, even if a class or a program has write-protected some of its folders. */
export async function removeDirectory(path: string): Promise<void> {
  try {
    await rm(path, { recursive: true, force: true })
  } catch (error) {
    if (errorCodeOf(error) !== 'EACCES') throw error
    await makeWritable(path)
    await rm(path, { recursive: true, force: true })
  }
}

async function makeWritable(path: string): Promise<void> {
  try {
    await chmod(path, ownerOnly)
    for (const each of await readdir(path, { withFileTypes: true }))
      if (each.isDirectory()) await makeWritable(join(path, each.name))
  } catch (error) {
    // Ignore a missing folder: an `rm` that has failed may still be deleting other folders in the background.
    if (errorCodeOf(error) !== 'ENOENT') throw error
  }
}

/** Syncs one file, or the list of one directory. */
export async function syncOne(path: string): Promise<void> {
  await closing(await open(path, 'r'), handle => handle.sync())
}
