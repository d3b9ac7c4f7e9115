// Data that an operator has adopted from an existing service is kept in `files/adopted.<version>`. The first host uses that directory as
// the object's state.

import { existsSync } from 'node:fs'
import { lstat, readdir, readlink, realpath, rename, stat } from 'node:fs/promises'
import { dirname, isAbsolute, join, relative, resolve, sep } from 'node:path'
import { InstarError, messageOf, type HostPlan } from '@instar/core'
import { readStateMeta } from '../open/read-state-meta.js'
import { copyDirectory } from './copy-directory.js'
import { directoryOf, makeDirectory, removeDirectory, syncDirectory } from './directories.js'

const prefix = 'adopted.'
const unfinished = 'adopting'

/**
 * Copies the data of an existing service into a peer that has no state yet. The original stays unchanged.
 *
 * @param version the version of the network that has written the data
 * @throws InstarError BadInput
 */
export async function adoptDirectory(source: string, stateDirectory: string, version: number): Promise<void> {
  const { signal } = new AbortController()
  const copy = directoryOf(stateDirectory, unfinished)
  try {
    if ((await readStateMeta(stateDirectory)) !== undefined)
      throw new Error('this peer has a state already, so leave out --adopt or name a new folder with --data')
    if (!existsSync(source)) throw new Error('it does not exist')
    if (!(await stat(source)).isDirectory()) throw new Error('it is a file, so name the folder that contains it')
    if (isInside(source, stateDirectory)) throw new Error('it contains the peer, so name another folder with --data')
    const before = await listFiles(await realpath(source))
    for (const earlier of await adoptedSpaces(stateDirectory))
      await removeDirectory(directoryOf(stateDirectory, earlier))
    await copyDirectory(source, await makeDirectory(stateDirectory, unfinished), signal)
    if (before !== (await listFiles(await realpath(source))))
      throw new Error('its files are changing, so stop the service first')
    await syncDirectory(copy, signal)
    await rename(copy, directoryOf(stateDirectory, `${prefix}${version}`))
    await syncDirectory(stateDirectory, signal)
  } catch (cause) {
    await removeDirectory(copy)
    throw new InstarError('BadInput', `The folder ${source} cannot be adopted: ${messageOf(cause)}.`, { cause })
  }
}

/** Returns the name of the adopted state, if there is one. @throws InstarError HostFailed if the object cannot use that state */
export async function findAdopted(
  stateDirectory: string,
  plan: HostPlan,
  ownsFiles: boolean
): Promise<string | undefined> {
  const [space] = await adoptedSpaces(stateDirectory)
  const { version } = plan.object
  if (space === undefined || (ownsFiles && space === `${prefix}${version}`)) return space
  const flaw = !ownsFiles
    ? `${plan.className} does not keep its state in files: delete ${directoryOf(stateDirectory, space)}`
    : space === unfinished
      ? 'their copy was interrupted: repeat the command with --adopt'
      : `they have version ${space.slice(prefix.length)}, but this peer begins with version ${version}: join again with data of that version and --adopt-version ${version}`
  throw new InstarError('HostFailed', `The adopted data cannot be used, because ${flaw}.`)
}

async function adoptedSpaces(stateDirectory: string): Promise<string[]> {
  const folder = dirname(directoryOf(stateDirectory, unfinished))
  return existsSync(folder)
    ? (await readdir(folder)).filter(name => name === unfinished || name.startsWith(prefix))
    : []
}

/**
 * Describes all files, so that changes can be detected. Refuses a symbolic link that points outside the folder, because migrating the copy
 * could then change the original files.
 */
async function listFiles(root: string, folder = root): Promise<string> {
  let list = ''
  for (const name of await readdir(folder)) {
    const path = join(folder, name)
    const found = await lstat(path)
    const target = found.isSymbolicLink() ? await readlink(path) : '.'
    if (isAbsolute(target) || !isInside(root, resolve(folder, target)))
      throw new Error(`the link ${relative(root, path)} would point out of the copy, so replace it by its target`)
    list += found.isDirectory() ? await listFiles(root, path) : `${path} ${found.size} ${found.mtimeMs}\n`
  }
  return list
}

function isInside(folder: string, path: string): boolean {
  return relative(folder, path).split(sep)[0] !== '..'
}
