// Decides which files exist in a sandbox. The root is empty and read-only. Each path that a service may use is mounted into it, and each
// private path that such a mount would expose is masked again.

import { dirname, join, relative, resolve } from 'node:path'
import { isInsideFolder } from '@instar/disk'
import { splitLiveMount, type LiveMountPart } from './live-mounts.js'
import type { MachineInfo } from './machine.js'

/**
 * A bind mount of a path on the machine into the sandbox. A string mounts the path at the same location. An object mounts `from` at `to`,
 * and `from` must not lead through a symbolic link.
 */
export type SandboxMount = string | { readonly from: string; readonly to: string }

/** The file system that one sandbox sees: its mounts, its temporary folders and its hidden paths. */
export interface SandboxFileSystemView {
  readonly read: readonly SandboxMount[]
  readonly write: readonly SandboxMount[]
  /**
   * Mounts whose sources exist only inside the Linux namespaces that a program's commands share. The peer is outside those namespaces, so
   * only bubblewrap can open these sources.
   */
  readonly shared: readonly BindMount[]
  /** Empty, writable folders (tmpfs) that disappear with the sandbox. */
  readonly temporary: readonly string[]
  /** Paths that stay hidden, even inside a mounted folder. */
  readonly hide: readonly string[]
  /**
   * Folders in which a service could create symbolic links. To prevent symlink attacks, links inside these folders are never followed when
   * a mount's source is resolved.
   */
  readonly hostile: readonly string[]
  /**
   * The source paths of the `read` mounts that running processes also use. Sockets and named pipes in these paths must be unusable in the
   * sandbox.
   */
  readonly live?: readonly string[]
  /** Sockets and named pipes that must stay hidden. If a mounted folder contains one of them, it is masked. */
  readonly sockets?: readonly string[]
}

/** Returns the path at which a mount appears in the sandbox. */
export function mountTargetOf(mount: SandboxMount): string {
  return resolve(typeof mount === 'string' ? mount : mount.to)
}

/** Returns the path of a mount on the machine. */
export function mountSourceOf(mount: SandboxMount): string {
  return typeof mount === 'string' ? mount : mount.from
}

interface BindMount {
  readonly from: string
  readonly to: string
  readonly option: '--bind' | '--ro-bind'
  readonly isLive?: boolean
}

/**
 * Returns bubblewrap's mount options for the file system that a sandbox should see.
 * @param handOver takes a path that must be opened without following symbolic links. Returns the file descriptor number under which
 *   bubblewrap receives the opened path.
 * @param overlay takes a folder that running processes use. Returns the path of the read-only overlay that bubblewrap mounts instead.
 * @throws if a path is missing
 */
export function toBubblewrapMountOptions(
  view: SandboxFileSystemView,
  machine: MachineInfo,
  handOver: (path: string) => number,
  overlay: (folder: string) => string
): string[] {
  const binds = listBindMounts(view, machine)
  const covers = listMaskedPaths(view, binds, machine)
  const taken = new Set([...view.temporary, ...[...covers, ...binds, ...view.shared].map(each => each.to)])
  const parts = binds.flatMap(each => (each.isLive ? splitLiveMount(each, taken, machine) : []))
  const toArguments: Record<LiveMountPart['kind'], (from: string) => string[]> = {
    overlay: from => ['--ro-bind', overlay(from)],
    bind: from => ['--ro-bind-fd', `${handOver(from)}`],
    cover: () => ['--ro-bind', '/dev/null'],
    link: target => ['--symlink', target],
    rebuilt: () => ['--tmpfs']
  }
  const inMemory = [...covers.filter(each => each.isFolder), ...parts.filter(each => each.kind === 'rebuilt')]
  const steps = [
    ...view.temporary.map(to => ({ to, words: ['--perms', '1777', '--tmpfs'] })),
    ...covers.map(({ to, isFolder }) => ({ to, words: isFolder ? ['--tmpfs'] : ['--ro-bind', '/dev/null'] })),
    ...parts.map(({ kind, from, to }) => ({ to, words: toArguments[kind](from) })),
    ...binds
      .filter(each => !each.isLive)
      .map(({ from, to, option }) => ({ to, words: [`${option}-fd`, `${handOver(from)}`] })),
    ...view.shared.map(({ from, to, option }) => ({ to, words: [option, from] }))
  ]
  return [
    // Mount /proc/sys read-only, because root can write the kernel's settings even without capabilities.
    ...['--dev', '/dev', '--proc', '/proc', '--ro-bind', '/proc/sys', '/proc/sys'],
    // Mount parent folders before their children. Create each mount point's parent folders with `--dir`, which lets all users enter them.
    // This is needed because a program that starts as root may switch to another user.
    ...steps.sort((a, b) => a.to.length - b.to.length).flatMap(({ to, words }) => ['--dir', dirname(to), ...words, to]),
    ...[...inMemory, { to: '/' }].flatMap(({ to }) => ['--remount-ro', to])
  ]
}

function listBindMounts({ read, write, hostile, live = [] }: SandboxFileSystemView, machine: MachineInfo): BindMount[] {
  const roots = hostile.filter(machine.exists).flatMap(each => [resolve(each), machine.realPath(each)])
  roots.sort((a, b) => a.length - b.length)
  const places = [...read, ...write].map(mountTargetOf)
  const bind = (mount: SandboxMount, option: BindMount['option']): BindMount[] => {
    const isLive = option === '--ro-bind' && live.includes(mountSourceOf(mount))
    if (typeof mount !== 'string') return [{ ...mount, option, isLive }]
    const path = resolve(mount)
    const trusted = roots.find(root => isInsideFolder(root, path)) ?? path
    const from = join(machine.realPath(trusted), relative(trusted, path))
    if (from === path) return [{ from, to: path, option, isLive }]
    // The path leads through a symbolic link that the operator has created. If the link is visible in the sandbox, mount only the link's target.
    const isShown = places.some(each => isInsideFolder(each, dirname(path)))
    return (isShown ? [from] : [from, path]).map(to => ({ from, to, option, isLive }))
  }
  const all = [...read.flatMap(each => bind(each, '--ro-bind')), ...write.flatMap(each => bind(each, '--bind'))]
  return [...new Map(all.map(each => [each.to, each])).values()]
}

function listMaskedPaths(
  { hide, temporary, sockets = [] }: SandboxFileSystemView,
  binds: readonly BindMount[],
  machine: MachineInfo
): Array<{ to: string; isFolder: boolean }> {
  const covers = new Map<string, boolean>()
  for (const { path, isFolder } of hide.flatMap(machine.maybeFind)) {
    for (const { from, to } of binds)
      if (isInsideFolder(from, path)) covers.set(join(to, relative(from, path)), isFolder)
    // Also mask a hidden folder that lies inside a temporary folder. Otherwise an accidental write next to the service's data would
    // succeed, and the written file would be lost when the sandbox ends.
    if (isFolder && temporary.some(each => isInsideFolder(each, path))) covers.set(path, true)
  }
  for (const { path } of sockets.flatMap(machine.maybeFind).filter(each => !each.isFolder))
    for (const { from, to, isLive } of binds)
      if (!isLive && isInsideFolder(from, path)) covers.set(join(to, relative(from, path)), false)
  for (const to of [...temporary, ...binds.map(each => each.to)]) covers.delete(to)
  return [...covers].map(([to, isFolder]) => ({ to, isFolder }))
}
