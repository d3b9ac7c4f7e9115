// Groups nested bind mounts into volumes. Under Docker, `./media` and `./media/downloads` share their files. So the outer folder becomes
// the volume, and the inner one a subpath of it. But peers never move files between volumes. So a folder that already is a volume stays
// one, even if a later release mounts its parent.

import { relative } from 'node:path'
import { isInsideFolder } from '@instar/disk'
import { toVolumeName, type ImageMounts } from './build-service.js'

/** A bind mount of a folder of the author's machine. It becomes a volume, and its files are not published. */
export interface BindMountedFolder {
  /** The path of the mounted folder on the author's machine, with symbolic links resolved. */
  readonly path: string
  readonly service: string
  readonly target: string
  /** The mount that the service had at the path `target` in the last release. */
  readonly earlier: ImageMounts[string] | undefined
}

/**
 * Whether `path` belongs to the volume whose root is `folder`: it is that folder or lies inside it. If `folder` is a parent of the project
 * folder, only `folder` itself belongs to the volume, because the project's location differs between authors.
 */
export function isInVolumeRoot(project: string, folder: string, path: string): boolean {
  return folder === path || (isInsideFolder(folder, path) && (folder === project || !isInsideFolder(folder, project)))
}

/**
 * Returns the folders that become volumes, each with its volume's name, innermost first. Every bind-mounted folder is either in the result
 * or inside a folder of the result.
 */
export function chooseVolumeRoots(
  project: string,
  folders: readonly BindMountedFolder[],
  earlierVolumes: readonly string[]
): Array<readonly [root: string, volume: string]> {
  // Only a path inside the project can name a volume. A path outside it differs between machines, and may reveal the author's user name.
  const toOwnName = (path: string): string | undefined =>
    path !== project && isInsideFolder(project, path) ? toVolumeName(relative(project, path)) : undefined
  const toName = ({ path, service, target, earlier }: BindMountedFolder): string =>
    toOwnName(path) ?? (earlier?.subpath === undefined ? earlier?.volume : undefined) ?? toVolumeName(service + target)
  const roots = new Map<string, string>()
  const add = (path: string, volume: string): void => void roots.set(path, roots.get(path) ?? volume)

  for (const each of folders) if (earlierVolumes.includes(toName(each))) add(each.path, toName(each))
  // If the last release mounted a folder as a subpath of an outer folder's volume, keep it in that volume, even if no service mounts the
  // outer folder any more.
  for (const { path, earlier: { volume, subpath } = {} } of folders) {
    if (volume === undefined || subpath === undefined || !path.endsWith(`/${subpath}`)) continue
    const root = path.slice(0, -subpath.length - 1)
    if ((toOwnName(root) ?? volume) === volume && ![...roots.values()].includes(volume)) add(root || '/', volume)
  }
  for (const each of folders.toSorted((a, b) => a.path.length - b.path.length))
    if (![...roots.keys()].some(root => isInVolumeRoot(project, root, each.path))) add(each.path, toName(each))
  return [...roots].sort(([a], [b]) => b.length - a.length)
}
