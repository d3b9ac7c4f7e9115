// Adopts the data of an existing service. The data becomes the state in the data folder, under the name `adopted.<version>`. When the peer
// later writes its first state record, it records that state as the program's current state.

import { createReadStream, existsSync } from 'node:fs'
import { lstat, mkdir, readdir, readlink, realpath, stat } from 'node:fs/promises'
import { dirname, isAbsolute, join, relative, resolve } from 'node:path'
import { InstarError, messageOf, type HostPlan } from '@instar/formats'
import { fileHelper, isInsideFolder, removeDirectory, syncPath } from '@instar/disk'
import {
  bindDataFolder,
  bindingFileOf,
  findFolderBinding,
  findFolderClaim,
  isServiceEntry,
  removeStamps,
  writeFolderClaim
} from '@instar/driver/files'
import { findContainerMountConflict, findOpenFileInside } from '@instar/sandbox'
import { readStateMeta } from '@instar/simulator-runtime/peer'
import { describeUnrestorableEntry } from './attributes.js'
import { DirectoryCopy } from './copy-directory.js'
import { findDataFolderOccupant, setDataFolderOccupant } from './directories.js'

const adoptedPrefix = 'adopted.'
const unfinishedAdoption = 'adopting'

/**
 * Gives the data of an existing service to a peer that has no state yet. The folder itself becomes the peer's data folder. With `copies`,
 * the peer gets a copy instead, and the original stays unchanged.
 *
 * @param how.version the version number, in this network, of the release that has written the data
 * @param how.volumes the folders of the bound volumes. Links may lead into them
 * @throws InstarError BadInput
 */
export async function adoptDirectory(
  source: string,
  stateDirectory: string,
  how: { readonly version: number; readonly copies: boolean; readonly volumes?: readonly string[] }
): Promise<void> {
  if (fileHelper) return fileHelper.call('adoptDirectory', source, stateDirectory, how)
  try {
    if ((await readStateMeta(stateDirectory)) !== undefined)
      throw new Error('this peer has a state already, so leave out --adopt or name a new folder with --data')
    if (!existsSync(source)) throw new Error('it does not exist')
    if (!(await stat(source)).isDirectory()) throw new Error('it is a file, so name the folder that contains it')
    await mkdir(stateDirectory, { recursive: true, mode: 0o700 })
    const [root, state] = [await realpath(source), await realpath(stateDirectory)]
    if (isInsideFolder(root, state)) throw new Error('it contains the peer, so name another folder with --data')
    if (isInsideFolder(state, root)) throw new Error("it is inside the peer's state, so move it elsewhere first")
    await assertFolderUnused(root)
    const before = await listFiles(root, how.copies, how.volumes)
    await (how.copies ? assertNoEmbeddedPaths([...before.keys()], [source, root]) : claimFolder(root, state))
    const data = join(state, 'data')
    await setDataFolderOccupant(state, { phase: 'at', space: unfinishedAdoption })
    for (const path of [data, bindingFileOf(state)]) await removeDirectory(path)
    await removeStamps(state)
    await (how.copies ? mkdir(data, 0o700) : bindDataFolder(state, root))
    const { signal } = new AbortController()
    if (how.copies) await new DirectoryCopy({ from: root, to: data, signal, isDurable: true }).finish()
    if ([...before].join() !== [...(await listFiles(root, how.copies, how.volumes))].join())
      throw new Error('its files are changing, so stop the service first')
    await syncPath(state)
    await setDataFolderOccupant(state, { phase: 'at', space: `${adoptedPrefix}${how.version}` })
  } catch (cause) {
    throw new InstarError('BadInput', `The folder ${source} cannot be adopted: ${messageOf(cause)}.`, { cause })
  }
}

/**
 * Returns the name of the adopted state, if there is one.
 * @throws InstarError HostFailed if the adoption was interrupted, or the data has another version than the plan
 */
export function findAdoptedState(stateDirectory: string, plan: HostPlan): string | undefined {
  const space = findDataFolderOccupant(stateDirectory)?.space ?? ''
  if (space !== unfinishedAdoption && !space.startsWith(adoptedPrefix)) return undefined
  const { version } = plan.object
  if (space === `${adoptedPrefix}${version}`) return space
  const problem =
    space === unfinishedAdoption
      ? 'their adoption was interrupted: repeat the command with --adopt'
      : `they have version ${space.slice(adoptedPrefix.length)}, but this peer begins with version ${version}: join again with data of that version and --at-version ${version}`
  throw new InstarError('HostFailed', `The adopted data cannot be used, because ${problem}.`)
}

/** Writes the peer's path into the folder, so that no second peer adopts it. */
export async function claimFolder(root: string, stateDirectory: string): Promise<void> {
  const other = findFolderClaim(root)?.owner
  if (other !== undefined && other !== stateDirectory && findFolderBinding(other)?.folder === root)
    throw new Error(`the peer with the state ${other} uses it, so name another folder or add --copy`)
  await writeFolderClaim(root, stateDirectory, 0)
}

/** Refuses a folder that a container has mounted (R27), or in which a process has a file open. */
export async function assertFolderUnused(root: string, containers: 'all' | 'writers' = 'all'): Promise<void> {
  const use = findContainerMountConflict(root, containers)
  if (use !== undefined) throw new Error(use)
  await assertNoOpenFiles(root)
}

/** Refuses a folder in which a process has a file open. Processes that have ended, or that this user cannot see, are skipped. */
export async function assertNoOpenFiles(root: string): Promise<void> {
  const open = await findOpenFileInside(root)
  if (open !== undefined) throw new Error(`process ${open.pid} has ${open.name} open, so stop the service first`)
}

/**
 * Throws if a file contains one of the adopted folder's paths. A service that ran on a copy of such a file would keep writing to the
 * original folder.
 */
async function assertNoEmbeddedPaths(files: readonly string[], paths: readonly string[]): Promise<void> {
  // Some JSON libraries escape slashes.
  const spellings = [...new Set(paths)].flatMap(path => [path, path.replaceAll('/', '\\/')])
  const overlap = Math.max(...spellings.map(each => Buffer.byteLength(each)))
  for (const file of files) {
    let window = Buffer.alloc(0)
    for await (const chunk of createReadStream(file) as AsyncIterable<Buffer>) {
      window = Buffer.concat([window.subarray(-overlap), chunk])
      if (spellings.some(each => window.includes(each)))
        throw new Error(
          `${file} contains the folder's path, so a copy could still write to the original; leave out --copy to use the folder where it is`
        )
    }
  }
}

/**
 * Returns the size and modification time of each file. Throws for entries that a rollback cannot restore, such as symbolic links that lead
 * out of the folder.
 */
async function listFiles(root: string, copies: boolean, volumes: readonly string[] = []): Promise<Map<string, string>> {
  const files = new Map<string, string>()
  const top = await stat(root)
  const paths = (await readdir(root)).filter(isServiceEntry).map(name => join(root, name))
  for (const path of paths) {
    const found = await lstat(path)
    if (found.isSymbolicLink()) await assertLinkStaysInside(path, root, copies, volumes)
    const problem =
      copies || !(found.isFile() || found.isDirectory()) ? undefined : describeUnrestorableEntry(path, found, top)
    if (problem !== undefined) throw new Error(problem)
    if (found.isFile()) files.set(path, `${found.size} ${found.mtimeMs}`)
    if (!found.isDirectory()) continue
    for (const name of await readdir(path)) paths.push(join(path, name))
  }
  return files
}

/** Refuses a link that leads neither into the adopted data nor into a volume. */
async function assertLinkStaysInside(
  link: string,
  root: string,
  copies: boolean,
  volumes: readonly string[]
): Promise<void> {
  const text = await readlink(link)
  const named = resolve(link, '..', text)
  // If the folder is copied, an absolute link into the folder would still lead to the original, and a relative link into a volume would no
  // longer reach that volume.
  const reachable = copies ? (isAbsolute(text) ? volumes : [root]) : [root, ...volumes]
  const isIn = (folders: readonly string[], path: string): boolean => folders.some(each => isInsideFolder(each, path))
  // The target may be missing, or lead through further links.
  const target = await realpath(link).catch(() => named)
  const isCovered = isIn([root, ...volumes], target)
  if (isCovered && isIn(reachable, named)) return
  const what = `the link ${relative(root, link)} would point out of the ${copies ? 'copy' : 'folder'}`
  if (isCovered)
    throw new Error(
      `${what}, so make it point to ${isInsideFolder(root, target) ? relative(dirname(link), target) : target}`
    )
  throw new Error(
    `${what}, to ${target}: replace it by its target, or bind a volume there with --adopt <volume>=<folder>`
  )
}
