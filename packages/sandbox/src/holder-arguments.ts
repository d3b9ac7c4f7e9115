// Builds the commands that create and enter the Linux namespaces of a program. The file namespaces.ts describes the holder, the process
// that keeps these namespaces alive.

import { join } from 'node:path'
import type { ForwardedPort } from './pasta-arguments.js'

/** The layers of an overlay root file system: the files of an image, and the folder that receives all changes. */
export interface OverlayLayers {
  /** The image's files, which stay unchanged. */
  readonly image: string
  /** For a container: an extra layer above the image, with copies of the files whose owner is not root. */
  readonly owned?: string | undefined
  /** The folder of the writable layer, which no service can access. The changes are stored in its subfolder `data`. */
  readonly directory: string
  /**
   * Set if `image` is a folder within the service's data. Such a folder needs protection against symlink attacks, because the service could
   * replace it with a link.
   */
  readonly isOfData?: boolean
}

/** Describes the namespaces of one program. */
export interface NamespacesInit {
  /** The command line that starts bubblewrap. */
  readonly bubblewrap: readonly string[]
  /** For containers: the command prefix that enters their user namespace. */
  readonly users?: readonly string[] | undefined
  /** An existing folder that no command needs, and whose path has no symbolic links. Inside the namespaces, a tmpfs is mounted over it. */
  readonly folder: string
  /** The overlay root file systems, by name. No other set of namespaces may use one of their directories at the same time. */
  readonly roots: ReadonlyMap<string, OverlayLayers>
  /** Whether the overlays are mounted with the option `volatile`, which skips disk syncs. Their changes may then be lost in a power cut. */
  readonly isVolatile?: boolean
  /** The ports that are forwarded into the network namespace. If this list is set, the namespace also gets outbound network access. */
  readonly ports?: readonly ForwardedPort[] | undefined
}

/**
 * Builds the command line of the holder, the process that keeps a program's namespaces alive. The caller must open each path in the
 * returned list `mounted` without following links, and pass the open files as file descriptors 4, 5 and so on.
 * @param holder the command that runs the holder. This function appends three kinds of argument: the folder of the root file systems, their
 *   overlay mount options, and their names
 */
export function buildNamespaceHolderCommand(init: NamespacesInit, holder: readonly string[], isRoot: boolean) {
  const { bubblewrap, users, folder, roots, isVolatile } = init
  const launcherArgv = [...(users ?? []), ...bubblewrap]
  // A peer that runs as root needs no user namespace. Creating none also lets that peer's programs keep access to the files of other users.
  const user = isRoot || users ? [] : ['--unshare-user', '--uid', '0', '--gid', '0']
  const [top, mounted] = [join(folder, 'roots'), new Array<string>()]
  const mounts = [...roots].flatMap(([name, { image, owned, directory, isOfData }]) => [
    ...(owned === undefined ? [] : ['--ro-bind', owned, join(top, name, 'owned')]),
    ...(isOfData ? ['--ro-bind-fd', `${3 + mounted.push(image)}`] : ['--ro-bind', image]),
    ...[join(top, name, 'image'), '--bind', directory, join(top, name, 'own'), '--dir', join(top, name, 'root')]
  ])
  const options = `userxattr,index=off,upperdir=own/data,workdir=own/work${isVolatile ? ',volatile' : ''}`
  const argv = [
    ...[
      ...launcherArgv,
      ...user,
      '--unshare-net',
      '--cap-add',
      'ALL',
      '--dev-bind',
      '/',
      '/',
      '--tmpfs',
      folder,
      ...mounts
    ],
    ...['--', ...holder, top, options, ...roots.keys()]
  ]
  return { argv, mounted }
}

/**
 * Returns the `nsenter` options that enter the mount namespace of `pid` and the network namespace of `networkPid`. Without `networkPid`,
 * the command keeps the machine's network.
 */
export function toNsenterOptions(
  { users }: NamespacesInit,
  pid: number,
  networkPid: number | undefined,
  isRoot: boolean
): string[] {
  const net = networkPid === undefined ? [] : [`--net=/proc/${networkPid}/ns/net`]
  const user = isRoot && !users ? [] : ['--user', '--preserve-credentials']
  return [`--target=${pid}`, ...user, ...net, '--mount', '--']
}
