// A command switches to its image's root from inside the ordinary sandbox. The tool that does this creates mount points among files that
// the authors control. So even if a symbolic link misleads the tool, it can access no more than any sandboxed program.

import { readlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** The image in which a command runs. */
export interface ImageRoot {
  /** The name of the image's root file system in the command's namespaces. */
  readonly name: string
  /** The user id and group id that the command sees as its own. */
  readonly uid: number
  readonly gid: number
  /** The paths of the outer sandbox that are bind-mounted into the image. */
  readonly mounts: ReadonlyArray<{
    readonly from: string
    /** For a container: the subfolder of `from` to mount, instead of all of `from`. */
    readonly subpath?: string | undefined
    readonly to: string
    readonly isReadOnly?: boolean
  }>
  /** The signal that asks the command to end. Its children do not get it. */
  readonly stopSignal: NodeJS.Signals
}

/** The path at which the outer sandbox mounts the image's root file system. */
export const imageRootMountPoint = '/instar/root'

const linksMax = 40

/**
 * Resolves the symbolic links in a path as if `root` were `/`. The resulting path may not exist, and a running process can change the links
 * afterwards.
 */
export function resolvePathInRoot(root: string, path: string): string {
  const rest = path.split('/')
  let done = '/'
  for (let links = 0, name = rest.shift(); name !== undefined; name = rest.shift()) {
    const next = name === '..' ? dirname(done) : join(done, name)
    const target = next === '/' || links === linksMax ? undefined : maybeReadLink(root + next)
    if (target === undefined) done = next
    else {
      links++
      if (target.startsWith('/')) done = '/'
      rest.unshift(...target.split('/'))
    }
  }
  return done
}

function maybeReadLink(path: string): string | undefined {
  try {
    return readlinkSync(path)
  } catch {
    // The path is not a symbolic link, or does not exist yet.
    return undefined
  }
}
