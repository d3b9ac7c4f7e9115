// Decides which files exist in a sandbox. The root is empty and read-only. Each path that a service may use is mounted into it, and each
// private path that such a mount would show is covered again.

import { closeSync, existsSync, lstatSync, openSync, readdirSync, readlinkSync, realpathSync, statSync } from 'node:fs'
import { dirname, join, relative, resolve } from 'node:path'
import { errorCodeOf } from '@instar/core'
import { isInside, realPathOf } from '@instar/disk'
import { readProc } from './process-table.js'

/** A path of the machine that appears in the sandbox, at the same path or at `to`. `from` must not lead through any link. */
export type Mount = string | { readonly from: string; readonly to: string }

/** The files of one sandbox. */
export interface View {
  readonly read: readonly Mount[]
  readonly write: readonly Mount[]
  /** Mounts whose sources only bubblewrap can open, because they lie in its namespaces. */
  readonly shared: readonly Bind[]
  /** Empty, writable folders that end with the sandbox. */
  readonly temporary: readonly string[]
  /** Paths that stay out of sight, even below a mounted folder. */
  readonly hide: readonly string[]
  /** Folders in which a service can create links. No link below them decides what is mounted. */
  readonly hostile: readonly string[]
}

const systemFolders = ['/usr', '/bin', '/sbin', '/lib', '/lib32', '/lib64', '/etc', '/sys']
/** Some distributions keep their programs or TLS certificates here. */
const furtherSystemFolders = ['/nix/store', '/gnu/store', '/var/lib/ca-certificates']

/** Lists the system folders and the files of Node. Some of them may not exist. */
export function systemPaths(): string[] {
  const prefix = dirname(dirname(process.execPath))
  // A complete installation of Node has npm and shared libraries beside the program.
  const node = existsSync(join(prefix, 'include/node')) ? [join(prefix, 'bin'), join(prefix, 'lib')] : []
  return [...systemFolders, ...furtherSystemFolders, ...node, process.execPath]
}

/** Lists the target of `/etc/resolv.conf`, if that is a link. A resolver replaces its file below /run, so its folder is needed. */
export function resolverPaths(): string[] {
  const file = '/etc/resolv.conf'
  if (!existsSync(file) || !lstatSync(file).isSymbolicLink()) return []
  const target = resolve('/etc', readlinkSync(file))
  return [target, realpathSync(file)].map(path => (/^(\/var)?\/run\/.+\//.test(path) ? dirname(path) : path))
}

/** Lists the Unix sockets of the machine. They work without a network, and also on a read-only mount. */
export function socketPaths(): string[] {
  return [...new Set(readProc('net/unix').match(/(?<= )\/.*/g))]
}

/** Finds the entries of a folder that not all users may read. Keys and passphrase files are always among them. */
export function privatePaths(folder: string, depth = 3): string[] {
  try {
    return readdirSync(folder, { withFileTypes: true }).flatMap(entry => {
      const path = `${folder}/${entry.name}`
      const found = entry.isSymbolicLink() ? undefined : lstatSync(path, { throwIfNoEntry: false })
      if (found !== undefined && (found.mode & 0o004) === 0) return [path]
      return depth > 1 && entry.isDirectory() ? privatePaths(path, depth - 1) : []
    })
  } catch {
    // The service cannot list a folder that the peer cannot list.
    return []
  }
}

/** Lists the real path of a file or folder, and each further path that a bind mount gives it. */
export function allPathsOf(path: string): string[] {
  const real = realPathOf(resolve(path))
  const decode = (text: string) => text.replace(/\\(\d{3})/g, (_, code) => String.fromCharCode(Number(`0o${code}`)))
  const lines = readProc('self/mountinfo', 'utf8').matchAll(/^\d+ \d+ (\S+) (\S+) (\S+)/gm)
  const mounts = Array.from(lines, ([, disk, root = '', at = '']) => ({ disk, root: decode(root), at: decode(at) }))
  const own = mounts.toSorted((a, b) => a.at.length - b.at.length).findLast(each => isInside(each.at, real))
  const onDisk = own ? join(own.root, relative(own.at, real)) : real
  const others = mounts.filter(each => each.disk === own?.disk && isInside(each.root, onDisk))
  return [...new Set([real, ...others.map(each => join(each.at, relative(each.root, onDisk)))])]
}

/** Returns the path at which a mount appears in the sandbox. */
export function placeOf(mount: Mount): string {
  return resolve(typeof mount === 'string' ? mount : mount.to)
}

interface Bind {
  readonly from: string
  readonly to: string
  readonly option: '--bind' | '--ro-bind'
}

/**
 * Returns the options of bubblewrap for a view.
 *
 * @param handOver takes an open file, and returns the number under which bubblewrap gets it
 * @throws if a path is missing, or leads through a service's link
 */
export function toMountOptions(view: View, handOver: (descriptor: number) => number): string[] {
  const binds = bindsOf(view)
  const covers = coversOf(view, binds)
  const steps = [
    ...view.temporary.map(to => ({ to, words: ['--perms', '1777', '--tmpfs'] })),
    ...covers.map(({ to, isFolder }) => ({ to, words: isFolder ? ['--tmpfs'] : ['--ro-bind', '/dev/null'] })),
    ...binds.map(({ from, to, option }) => ({ to, words: [`${option}-fd`, `${handOver(openWithoutLinks(from))}`] })),
    ...view.shared.map(({ from, to, option }) => ({ to, words: [option, from] }))
  ]
  return [
    // Root may write the kernel's settings even without capabilities.
    ...['--dev', '/dev', '--proc', '/proc', '--ro-bind', '/proc/sys', '/proc/sys'],
    // Outer folders come first. `--dir` creates parents that all users can enter, because root's program may switch to another user.
    ...steps.sort((a, b) => a.to.length - b.to.length).flatMap(({ to, words }) => ['--dir', dirname(to), ...words, to]),
    ...[...covers.filter(each => each.isFolder), { to: '/' }].flatMap(({ to }) => ['--remount-ro', to])
  ]
}

function bindsOf({ read, write, hostile }: View): Bind[] {
  const roots = hostile.filter(each => existsSync(each)).flatMap(each => [resolve(each), realpathSync.native(each)])
  roots.sort((a, b) => a.length - b.length)
  const places = [...read, ...write].map(placeOf)
  const bind = (mount: Mount, option: Bind['option']): Bind[] => {
    if (typeof mount !== 'string') return [{ ...mount, option }]
    const path = resolve(mount)
    const trusted = roots.find(root => isInside(root, path)) ?? path
    const from = join(realpathSync.native(trusted), relative(trusted, path))
    if (from === path) return [{ from, to: path, option }]
    // The path leads through an operator's link. If the sandbox shows that link, its target is enough.
    const isShown = places.some(each => isInside(each, dirname(path)))
    return (isShown ? [from] : [from, path]).map(to => ({ from, to, option }))
  }
  const all = [...read.flatMap(each => bind(each, '--ro-bind')), ...write.flatMap(each => bind(each, '--bind'))]
  return [...new Map(all.map(each => [each.to, each])).values()]
}

function coversOf({ hide, temporary }: View, binds: readonly Bind[]): Array<{ to: string; isFolder: boolean }> {
  const covers = new Map<string, boolean>()
  for (const { path, isFolder } of hide.flatMap(maybeFind)) {
    for (const { from, to } of binds) if (isInside(from, path)) covers.set(join(to, relative(from, path)), isFolder)
    // Below a temporary folder, a stray write beside the data would succeed and vanish.
    if (isFolder && temporary.some(each => isInside(each, path))) covers.set(path, true)
  }
  for (const to of [...temporary, ...binds.map(each => each.to)]) covers.delete(to)
  return [...covers].map(([to, isFolder]) => ({ to, isFolder }))
}

function maybeFind(path: string): Array<{ path: string; isFolder: boolean }> {
  try {
    return [{ path: realpathSync.native(path), isFolder: statSync(path).isDirectory() }]
  } catch (thrown) {
    // A path that the peer cannot reach needs no cover.
    if (['ENOENT', 'ENOTDIR', 'EACCES', 'ELOOP'].includes(errorCodeOf(thrown))) return []
    throw thrown
  }
}

/** Linux's `O_PATH`, which opens any kind of file without reading it. */
const pathOnly = 0o10000000

/** Bubblewrap mounts the open file, so a running service cannot replace the path with a link after this check. */
export function openWithoutLinks(path: string): number {
  const descriptor = openSync(path, pathOnly)
  if (readlinkSync(`/proc/self/fd/${descriptor}`) === path) return descriptor
  closeSync(descriptor)
  throw new Error(`${path} leads through a link that the service may have made; remove the link`)
}
