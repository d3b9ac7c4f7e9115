// Reads the mount tables of processes. Any user can read these tables, even for a container that root runs. In contrast, the open files of
// such a container are hidden.

import { existsSync, readdirSync } from 'node:fs'
import { join, relative } from 'node:path'
import { isInsideFolder, resolveRealPath } from '@instar/disk'
import { listDescendantPids, readProc } from './process-table.js'

/** One line of `/proc/<pid>/mountinfo`. */
interface MountInfoEntry {
  readonly disk: string
  /** The folder of the mounted file system that appears at the mount point `at`. */
  readonly root: string
  readonly at: string
  /** The name of the file system, such as `ext4`. */
  readonly type: string
  readonly isWritable: boolean
  /**
   * Identifies the mount by its source and by the folder that it covers. The value stays the same when a new namespace or a recursive bind
   * mount copies the mount.
   */
  readonly identity: string
}

/** Lists the mounts of this process, shortest mount point first. So the last mount that contains a path is the one that provides its files. */
export function listMounts(): Array<Record<'disk' | 'root' | 'at' | 'type', string>> {
  return parseMountTable(readProc('self/mountinfo', 'utf8')).sort((a, b) => a.at.length - b.at.length)
}

/**
 * Returns a message with advice if a container has mounted this folder (R27). The sandboxes of this process are ignored.
 * @param which with `writers`, read-only mounts are ignored too
 */
export function findContainerMountConflict(folder: string, which: 'all' | 'writers'): string | undefined {
  if (!existsSync('/proc/self/mountinfo')) return undefined
  const [real, own] = [resolveRealPath(folder), readProc('self/mountinfo', 'utf8')]
  const seen = new Set([own, ...listDescendantPids(process.pid).map(loadMountTable)])
  for (const pid of readdirSync('/proc').map(Number).filter(Number.isInteger)) {
    const table = loadMountTable(pid)
    if (seen.has(table)) continue
    seen.add(table)
    const mount = listForeignMountsOfFolder(real, own, table).find(each => which === 'all' || each.isWritable)
    if (mount !== undefined)
      return `process ${pid} uses ${folder} through its mount at ${mount.at}, so stop its container first`
  }
  return undefined
}

/** Lists the mounts in the table `other` that expose a folder, and that the table `own` lacks. Both tables are contents of `mountinfo` files. */
export function listForeignMountsOfFolder(folder: string, own: string, other: string): MountInfoEntry[] {
  const known = parseMountTable(own)
  const holder = known.toSorted((a, b) => a.at.length - b.at.length).findLast(each => isInsideFolder(each.at, folder))
  if (holder === undefined) return []
  const onDisk = join(holder.root, relative(holder.at, folder))
  return parseMountTable(other).filter(({ disk, root, at, isWritable, identity }) => {
    if (disk !== holder.disk || root.endsWith('//deleted') || known.some(each => each.identity === identity))
      return false
    if (isInsideFolder(onDisk, root)) return true
    // Ignore two harmless cases: monitoring tools mount the machine's whole root, and systemd mounts folders such as /home over themselves.
    // Neither uses the folder's data.
    const source = join(holder.at, relative(holder.root, root))
    return (
      isWritable && isInsideFolder(holder.root, root) && isInsideFolder(root, onDisk) && source !== '/' && source !== at
    )
  })
}

function loadMountTable(pid: number): string {
  try {
    return readProc(`${pid}/mountinfo`, 'utf8')
  } catch (error) {
    // A process that is exiting has no mounts.
    if ((error as NodeJS.ErrnoException).code === 'EINVAL') return ''
    throw error
  }
}

function parseMountTable(table: string): MountInfoEntry[] {
  const decode = (text: string) => text.replace(/\\(\d{3})/g, (_, code) => String.fromCharCode(Number(`0o${code}`)))
  const mounts = new Map(
    Array.from(table.matchAll(/^(\d+) (\d+) (\S+) (\S+) (\S+) (r[ow]).*? - (\S+)/gm), line => {
      const [, id, parentId, disk = '', root = '', at = '', access, type = ''] = line
      return [id, { parentId, disk, type, root: decode(root), at: decode(at), isWritable: access === 'rw' }]
    })
  )
  return Array.from(mounts.values(), ({ parentId, ...mount }) => {
    const parent = mounts.get(parentId)
    const covered = parent && [parent.disk, join(parent.root, relative(parent.at, mount.at))]
    return { ...mount, identity: JSON.stringify([mount.disk, mount.root, covered]) }
  })
}
