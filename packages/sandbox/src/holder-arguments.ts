// Builds the commands that create and enter the namespaces of a program. The file namespaces.ts describes their holder.

import { join } from 'node:path'
import type { DirectPort } from './pasta-arguments.js'

/** The files of an image, and the place for all changes to them. */
export interface RootLayers {
  /** The image's files, which stay unchanged. */
  readonly image: string
  /** For a container: a layer over the image, with copies of the files that do not belong to root. */
  readonly owned?: string | undefined
  /** A folder that no service can reach. The changes lie in its subfolder `data`. */
  readonly directory: string
  /** Set if `image` is data of the service, which could replace it by a link. */
  readonly isOfData?: boolean
}

/** Describes the namespaces of one program. */
export interface NamespacesInit {
  /** The words that start bubblewrap. */
  readonly bubblewrap: readonly string[]
  /** For containers: the words that enter their user namespace. */
  readonly users?: readonly string[] | undefined
  /** An existing folder without links, which no command needs. In the namespaces, a folder in memory covers it. */
  readonly folder: string
  /** The roots by their names. No other namespaces may have one of these directories. */
  readonly roots: ReadonlyMap<string, RootLayers>
  /** Whether the changes to the roots need not survive a power cut. */
  readonly isVolatile?: boolean
  /** With this list, the network has a way out, and these ports lead in. */
  readonly ports?: readonly DirectPort[] | undefined
}

/**
 * Builds the start of a holder. Bubblewrap expects each path of `mounted`, opened without links, from descriptor 4 on.
 *
 * @param holder the command that gets the folder of the roots, the options of their overlays, and their names
 */
export function toHolderLaunch(init: NamespacesInit, holder: readonly string[], isRoot: boolean) {
  const { bubblewrap, users, folder, roots, isVolatile } = init
  const words = [...(users ?? []), ...bubblewrap]
  // Root needs no user namespace, and its programs may use the files of other users.
  const user = isRoot || users ? [] : ['--unshare-user', '--uid', '0', '--gid', '0']
  const [top, mounted] = [join(folder, 'roots'), new Array<string>()]
  const mounts = [...roots].flatMap(([name, { image, owned, directory, isOfData }]) => [
    ...(owned === undefined ? [] : ['--ro-bind', owned, join(top, name, 'owned')]),
    ...(isOfData ? ['--ro-bind-fd', `${3 + mounted.push(image)}`] : ['--ro-bind', image]),
    ...[join(top, name, 'image'), '--bind', directory, join(top, name, 'own'), '--dir', join(top, name, 'root')]
  ])
  const options = `userxattr,index=off,upperdir=own/data,workdir=own/work${isVolatile ? ',volatile' : ''}`
  const argv = [
    ...[...words, ...user, '--unshare-net', '--cap-add', 'ALL', '--dev-bind', '/', '/', '--tmpfs', folder, ...mounts],
    ...['--', ...holder, top, options, ...roots.keys()]
  ]
  return { argv, mounted }
}

/** Returns the options of `nsenter` for the mounts of one holder, and the network of another. Without that, the machine's network stays. */
export function toEnterOptions(
  { users }: NamespacesInit,
  pid: number,
  networkPid: number | undefined,
  isRoot: boolean
): string[] {
  const net = networkPid === undefined ? [] : [`--net=/proc/${networkPid}/ns/net`]
  const user = isRoot && !users ? [] : ['--user', '--preserve-credentials']
  return [`--target=${pid}`, ...user, ...net, '--mount', '--']
}
