// An image becomes the root of a command from inside the ordinary sandbox. The tool that does this creates mount points in files which
// the authors control. If a link led that tool astray, it would still reach no more than any program.

import { readlinkSync } from 'node:fs'
import { dirname, join } from 'node:path'

/** The image in which a command runs. */
export interface ImageRoot {
  /** The name of the root in the command's namespaces. */
  readonly name: string
  /** The ids that the command sees as its own. */
  readonly uid: number
  readonly gid: number
  /** Paths of the ordinary sandbox that appear in the image. */
  readonly mounts: ReadonlyArray<{
    readonly from: string
    /** For a container: the folder inside `from` that appears instead of the whole. */
    readonly subpath?: string | undefined
    readonly to: string
    readonly isReadOnly?: boolean
  }>
  /** The signal that asks the command to end. Its children do not get it. */
  readonly stopSignal: NodeJS.Signals
}

/** Where the ordinary sandbox has the root. */
export const rootPath = '/instar/root'

const linksMax = 40

/** Follows the links in a path as a process in the root would. The result may not exist, and a running process can outdate it. */
export function resolveInRoot(root: string, path: string): string {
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
    // The path is no link, or does not exist yet.
    return undefined
  }
}
