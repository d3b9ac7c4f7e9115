// Inspects the paths, mounts and tools of this machine on which a sandbox depends. The pure functions that build sandbox arguments receive
// these queries as a parameter.

import {
  closeSync,
  existsSync,
  lstatSync,
  openSync,
  readdirSync,
  readlinkSync,
  realpathSync,
  statSync,
  type Dirent
} from 'node:fs'
import { userInfo } from 'node:os'
import { dirname, isAbsolute, join, relative, resolve } from 'node:path'
import { errorCodeOf } from '@instar/formats'
import { isInsideFolder, resolveRealPath } from '@instar/disk'
import { findExecutable, systemPath } from './executables.js'
import { listMounts } from './mount-table.js'
import { readProc } from './process-table.js'

/** The machine on which the peer runs. Each function reads the current state, and changes nothing. */
export const localMachineInfo = {
  uid: () => process.getuid?.(),
  gid: () => process.getgid?.(),
  exists: (path: string) => existsSync(path),
  targetOf: (link: string) => readlinkSync(link),
  listNames: (folder: string) => listEntries(folder).map(each => each.name),
  realPath: (path: string) => realpathSync.native(path),
  findCrun: () => realpathSync(findExecutable('crun', systemPath()) ?? '/usr/bin/crun'),
  findBubblewrap,
  kindOf,
  listMounts,
  libraryPaths,
  maybeFind,
  allPathsOf: listPathAliases,
  homesOfUser,
  privatePaths,
  resolverPaths,
  socketPaths,
  systemPaths
}

/** Read-only queries about a machine's paths, mounts and tools. */
export type MachineInfo = Readonly<typeof localMachineInfo>

const systemFolders = ['/usr', '/bin', '/sbin', '/lib', '/lib32', '/lib64', '/etc', '/sys']
/** Some distributions keep their programs or TLS certificates here. */
const furtherSystemFolders = ['/nix/store', '/gnu/store', '/var/lib/ca-certificates']

/** Lists the system folders and the files of Node. Some of them may not exist. */
function systemPaths(): string[] {
  const prefix = dirname(dirname(process.execPath))
  // A complete installation of Node has npm and shared libraries next to the `node` executable.
  const node = existsSync(join(prefix, 'include/node')) ? [join(prefix, 'bin'), join(prefix, 'lib')] : []
  return [...systemFolders, ...furtherSystemFolders, ...node, process.execPath]
}

/**
 * Lists the target of `/etc/resolv.conf`, if that is a symbolic link. For a target below /run, it lists the folder instead, because the DNS
 * resolver replaces that file.
 */
function resolverPaths(): string[] {
  const file = '/etc/resolv.conf'
  if (!existsSync(file) || !lstatSync(file).isSymbolicLink()) return []
  const target = resolve('/etc', readlinkSync(file))
  return [target, realpathSync(file)].map(path => (/^(\/var)?\/run\/.+\//.test(path) ? dirname(path) : path))
}

/** Lists the bound Unix sockets of the machine's network namespace, and the sockets and named pipes below /etc and /usr/local. */
function socketPaths(): string[] {
  const search = (folder: string, depth: number): string[] =>
    listEntries(folder).flatMap(entry => {
      if (entry.isSocket() || entry.isFIFO()) return `${folder}/${entry.name}`
      return depth > 1 && entry.isDirectory() ? search(`${folder}/${entry.name}`, depth - 1) : []
    })
  const bound = readProc('net/unix').match(/(?<= )\/.*/g) ?? []
  return [...new Set([...bound, ...search('/etc', 4), ...search('/usr/local', 4)])]
}

/** Lists the shared libraries of this process. */
function libraryPaths(): string[] {
  return [...new Set(readProc('self/maps', 'utf8').match(/(?<= )\/.*\.so\b.*/g))]
}

function listEntries(folder: string): Dirent[] {
  try {
    return readdirSync(folder, { withFileTypes: true })
  } catch {
    // Treat the folder as empty. If the peer cannot list it, the service cannot list it either.
    return []
  }
}

/** Returns the file type of a path, without following a symbolic link. Sockets, named pipes and devices are `special`. */
function kindOf(path: string): 'folder' | 'file' | 'link' | 'special' | undefined {
  const found = unlessInaccessible(() => lstatSync(path))
  if (found?.isSymbolicLink() === true) return 'link'
  return found && (found.isDirectory() ? 'folder' : found.isFile() ? 'file' : 'special')
}

/** Finds the entries of a folder that are not world-readable. Keys and passphrase files are always among them. */
function privatePaths(folder: string, depth = 3): string[] {
  try {
    return readdirSync(folder, { withFileTypes: true }).flatMap(entry => {
      const path = `${folder}/${entry.name}`
      const found = entry.isSymbolicLink() ? undefined : lstatSync(path, { throwIfNoEntry: false })
      if (found !== undefined && (found.mode & 0o004) === 0) return [path]
      return depth > 1 && entry.isDirectory() ? privatePaths(path, depth - 1) : []
    })
  } catch {
    // Skip the folder. If the peer cannot list it, the service cannot list it either.
    return []
  }
}

/** Lists the real path of a file or folder, and every other path at which a bind mount exposes it. */
export function listPathAliases(path: string): string[] {
  const real = resolveRealPath(path)
  const mounts = listMounts()
  const own = mounts.findLast(each => isInsideFolder(each.at, real))
  const onDisk = own ? join(own.root, relative(own.at, real)) : real
  const others = mounts.filter(each => each.disk === own?.disk && isInsideFolder(each.root, onDisk))
  return [...new Set([real, ...others.map(each => join(each.at, relative(each.root, onDisk)))])]
}

function homesOfUser(): string[] {
  const homes = [process.env['HOME'] ?? '']
  try {
    homes.push(userInfo().homedir)
  } catch {
    // Ignore the error. In a container, the user may have no entry in /etc/passwd.
  }
  // Exclude `/` and folders such as /usr/sbin, which some system users have as their home.
  return homes.filter(path => isAbsolute(path) && !/^(\/usr)?\/(s?bin)?$/.test(path))
}

/** Returns the command line that starts bubblewrap, or an empty list if bubblewrap is not installed. */
function findBubblewrap(): string[] {
  const [bwrap, setpriv] = [findExecutable('bwrap'), findExecutable('setpriv')]
  if (bwrap === undefined) return []
  // Drop inherited capabilities, because bubblewrap refuses to run with any. The systemd unit grants one if the peer listens on a port below 1024.
  const hasCapability = /^CapAmb:\s+0*[1-9a-f]/m.test(readProc('self/status'))
  return hasCapability && setpriv !== undefined ? [setpriv, '--inh-caps=-all', '--', bwrap] : [bwrap]
}

function maybeFind(path: string): Array<{ path: string; isFolder: boolean }> {
  return unlessInaccessible(() => [{ path: realpathSync.native(path), isFolder: statSync(path).isDirectory() }]) ?? []
}

function unlessInaccessible<T>(inspect: () => T): T | undefined {
  try {
    return inspect()
  } catch (thrown) {
    // A path that the peer cannot access needs to be neither mounted nor hidden.
    if (['ENOENT', 'ENOTDIR', 'EACCES', 'ELOOP'].includes(errorCodeOf(thrown))) return undefined
    throw thrown
  }
}

/** Linux's `O_PATH`, which opens any kind of file without reading it. */
const oPathFlag = 0o10000000

/**
 * Opens a path, and throws if it leads through a symbolic link. Bubblewrap then mounts the open descriptor, so a running service cannot
 * swap in a link after this check.
 */
export function openWithoutSymlinks(path: string): number {
  const descriptor = openSync(path, oPathFlag)
  if (readlinkSync(`/proc/self/fd/${descriptor}`) === path) return descriptor
  closeSync(descriptor)
  throw new Error(`${path} leads through a link that the service may have made; remove the link`)
}
