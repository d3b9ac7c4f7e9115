// A rehearsal reads folders that live processes use: kept volumes, the operator's mounts, and paths that the operator has opened to the
// sandbox. A read-only mount does not protect those processes, because it still lets a command connect to a Unix socket and write to a
// named pipe (R23).
//
// Linux finds the other end of a socket or pipe by its inode, and an overlay has inodes of its own. So a rehearsal sees each live folder
// through a read-only overlay. This approach needs no scan for sockets, and also covers the sockets and pipes that appear later.
//
// An overlay cannot show a folder that has a mount below it. Such a folder is rebuilt on a tmpfs, with one mount for each entry.

import { join } from 'node:path'
import { isInsideFolder } from '@instar/disk'
import type { MachineInfo } from './machine.js'

interface MountPaths {
  readonly from: string
  readonly to: string
}

/**
 * One part of a folder that live processes use, and how that part is mounted for a rehearsal. If `kind` is `link`, `from` is the target of
 * the symbolic link.
 */
export interface LiveMountPart extends MountPaths {
  readonly kind: 'overlay' | 'bind' | 'cover' | 'link' | 'rebuilt'
}

/** These file systems cannot contain sockets or named pipes, so they need no overlay. Most of them do not allow one anyway. */
const socketlessFileSystems = /^(vfat|msdos|exfat|proc|sysfs|cgroup2?|autofs|devpts|mqueue)$/
/** The most parts into which one mount is split. Each part delays the start of every command by a few milliseconds. */
const partsMax = 500
const isolationErrorPrefix = 'the peer cannot isolate the folder'

/**
 * Splits the mount of a folder that live processes use into separately mounted parts. Parent folders come first.
 * @param taken the paths in the sandbox that other mounts cover
 * @throws if the mount has too many parts
 */
export function splitLiveMount(mount: MountPaths, taken: ReadonlySet<string>, machine: MachineInfo): LiveMountPart[] {
  const mounts = machine.listMounts()
  const split = ({ from, to }: MountPaths): LiveMountPart[] => {
    const kind = machine.kindOf(from)
    if (kind === undefined) return []
    if (kind === 'link') return [{ kind, from: machine.targetOf(from), to }]
    if (kind !== 'folder') return [{ kind: kind === 'file' ? 'bind' : 'cover', from, to }]
    if (!mounts.some(({ at }) => at !== from && isInsideFolder(from, at))) {
      const type = mounts.findLast(({ at }) => isInsideFolder(at, from))?.type ?? ''
      return [{ kind: socketlessFileSystems.test(type) ? 'bind' : 'overlay', from, to }]
    }
    const parts: LiveMountPart[] = [{ kind: 'rebuilt', from, to }]
    for (const name of machine.listNames(from)) {
      if (!taken.has(join(to, name))) parts.push(...split({ from: join(from, name), to: join(to, name) }))
      if (parts.length > partsMax)
        throw new Error(`${isolationErrorPrefix} ${from}, which has a mount and more than ${partsMax} other entries`)
    }
    return parts
  }
  return split(mount)
}

// The script changes into each folder, checks the real path, and then mounts the working directory. This prevents a symlink race, in which
// the live service replaces the folder with a link after the check. A folder that has vanished, or that the peer may not enter, stays
// empty. A read-only overlay needs two lower layers, so the script adds an empty one.
const overlayScript = `
i=0
while [ "$1" != -- ]; do
  [ -d "$0/$i" ] || mkdir -p "$0/empty" "$0/$i" || exit
  ( cd -P "$1" && [ "$PWD" = "$1" ] || exit 0
    exec mount -n -t overlay -o ro,lowerdir=.:/proc/self/fd/0 overlay "$0/$i" < "$0/empty"
  ) 2> /dev/null || { echo "${isolationErrorPrefix} $1, whose file system allows no overlay" >&2; exit 1; }
  i=$((i + 1)); shift
done
shift; exec "$@"`

/** Returns a command prefix that mounts an overlay of each folder at `<stage>/<index>`. Only the prefixed command sees these mounts. */
export function toOverlayCommandPrefix(stage: string, folders: readonly string[]): string[] {
  return folders.length === 0 ? [] : ['unshare', '--mount', '/bin/sh', '-c', overlayScript, stage, ...folders, '--']
}

/** Returns the part of an error message that says which folder cannot be isolated. Returns undefined if the message has no such part. */
export function extractIsolationFailureMessage(error: string): string | undefined {
  return new RegExp(`${isolationErrorPrefix} .*\\w`).exec(error)?.[0]
}
