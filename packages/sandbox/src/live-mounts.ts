// A rehearsal reads folders that live processes use: kept volumes, the operator's mounts and granted paths. A read-only mount does not
// protect those processes, because it still lets a command connect to a Unix socket and write to a named pipe (R23).
//
// Linux finds the other end of both by the inode, and an overlay has inodes of its own. So a rehearsal sees each live folder through a
// read-only overlay. That needs no scan, and also covers the sockets and pipes that appear later.
//
// An overlay cannot show a folder that has a mount below it. Such a folder is rebuilt in memory, from one mount for each entry.

import { join } from 'node:path'
import { isInside } from '@instar/disk'
import type { Machine } from './machine.js'

interface Place {
  readonly from: string
  readonly to: string
}

/** A part of a live mount, and the way in which a rehearsal gets it. For a `link`, `from` is its target. */
export interface LivePart extends Place {
  readonly kind: 'overlay' | 'bind' | 'cover' | 'link' | 'rebuilt'
}

/** These file systems cannot have sockets or pipes, and most of them allow no overlay. */
const plainTypes = /^(vfat|msdos|exfat|proc|sysfs|cgroup2?|autofs|devpts|mqueue)$/
/** Each part delays the start of each command by a few milliseconds. */
const partsMax = 500
const refusal = 'the peer cannot isolate the folder'

/**
 * Splits a live mount into its parts, outer folders first.
 *
 * @param taken the paths in the sandbox that other mounts cover
 * @throws if the mount has too many parts
 */
export function toLiveParts(mount: Place, taken: ReadonlySet<string>, machine: Machine): LivePart[] {
  const mounts = machine.listMounts()
  const split = ({ from, to }: Place): LivePart[] => {
    const kind = machine.kindOf(from)
    if (kind === undefined) return []
    if (kind === 'link') return [{ kind, from: machine.targetOf(from), to }]
    if (kind !== 'folder') return [{ kind: kind === 'file' ? 'bind' : 'cover', from, to }]
    if (!mounts.some(({ at }) => at !== from && isInside(from, at))) {
      const type = mounts.findLast(({ at }) => isInside(at, from))?.type ?? ''
      return [{ kind: plainTypes.test(type) ? 'bind' : 'overlay', from, to }]
    }
    const parts: LivePart[] = [{ kind: 'rebuilt', from, to }]
    for (const name of machine.listNames(from)) {
      if (!taken.has(join(to, name))) parts.push(...split({ from: join(from, name), to: join(to, name) }))
      if (parts.length > partsMax)
        throw new Error(`${refusal} ${from}, which has a mount and more than ${partsMax} other entries`)
    }
    return parts
  }
  return split(mount)
}

// The working directory pins each folder, so the live service cannot replace it by a link after the check. A folder that has vanished, or
// that the peer may not enter, stays empty. An overlay without writes needs a second layer.
const overlayScript = `
i=0
while [ "$1" != -- ]; do
  [ -d "$0/$i" ] || mkdir -p "$0/empty" "$0/$i" || exit
  ( cd -P "$1" && [ "$PWD" = "$1" ] || exit 0
    exec mount -n -t overlay -o ro,lowerdir=.:/proc/self/fd/0 overlay "$0/$i" < "$0/empty"
  ) 2> /dev/null || { echo "${refusal} $1, whose file system allows no overlay" >&2; exit 1; }
  i=$((i + 1)); shift
done
shift; exec "$@"`

/** Returns the words before a command that mount an overlay of each folder at `<stage>/<index>`. Only that command sees the mounts. */
export function toOverlayPrefix(stage: string, folders: readonly string[]): string[] {
  return folders.length === 0 ? [] : ['unshare', '--mount', '/bin/sh', '-c', overlayScript, stage, ...folders, '--']
}

/** Returns the clause of an error that names a folder which cannot be isolated, if the error has one. */
export function findIsolationFailure(error: string): string | undefined {
  return new RegExp(`${refusal} .*\\w`).exec(error)?.[0]
}
