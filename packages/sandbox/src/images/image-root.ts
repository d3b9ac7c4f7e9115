// A command switches to its image's root from inside the ordinary sandbox. The tool that switches the root creates mount points among the
// image's files, where the authors could have placed a malicious symbolic link. Because the tool runs inside the sandbox, such a link gives
// it no more access than any sandboxed program has.

import { readlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** The image in which a command runs. */
export interface ImageRoot {
  /** The name of the image's root file system in the command's namespaces. */
  readonly name: string
  /** The user id and group id that the command sees as its own. */
  readonly uid: number
  readonly gid: number
  /** The paths that are bind-mounted from the surrounding sandbox into the image. */
  readonly mounts: ReadonlyArray<{
    readonly from: string
    /** For a container: the subfolder of `from` to mount, instead of all of `from`. */
    readonly subpath?: string | undefined
    readonly to: string
    readonly isReadOnly?: boolean
  }>
  /** The signal that requests the command to exit. It is not sent to the command's child processes. */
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
