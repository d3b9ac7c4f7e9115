// An image built by Instar 0.3.0 runs as a single user. Many entrypoint scripts start as root, and then re-execute themselves as their
// server's user, for example with `gosu postgres "$0"`. With a single user, such a script would stay root and loop forever. So the peer
// starts it as the server's user.

import { readFileSync, statSync } from 'node:fs'
import { resolve } from 'node:path'
import type { ProcessPlan } from '@instar/formats'
import { symlinkSafeFs } from '@instar/disk'
import { resolvePathInRoot } from '../images/image-root.js'

const userSwitchPattern = /\b(?:gosu|su-exec|setuidgid|reuid|userspec)[ =]+["']?([\w$-]+)/g
/**
 * The user id and group id to use if the user to which an entrypoint script switches is not found in /etc/passwd, for example because the
 * name is a variable.
 */
const fallbackUserId = 1000
const textBytesMax = 256 * 1024

/** Returns the user id and group id for the commands of a process. @param root the folder with the image's files, whose path has no symbolic links */
export function resolveImageUser({ image, run, env }: ProcessPlan, root: string): { uid: number; gid: number } {
  const { uid = 0, gid = 0, cwd = '/' } = image ?? {}
  if (uid !== 0) return { uid, gid }
  const folders = (env?.['PATH'] ?? '/usr/local/bin:/usr/bin:/bin').split(':')
  // Check the first four arguments, because a wrapper such as `tini --` can precede the script.
  const paths = run
    .slice(0, 4)
    .flatMap(word => (word.includes('/') ? [''] : folders).map(each => resolve(cwd, each, word)))
  const scripts = paths.map(path => loadTextInRoot(root, path)).filter(text => text.startsWith('#!'))
  const names = scripts.flatMap(text =>
    [...text.replace(/^[ \t]*#.*/gm, '').matchAll(userSwitchPattern)].map(([, name]) => name)
  )
  if (names.length === 0) return { uid, gid }
  const accounts = loadTextInRoot(root, '/etc/passwd').matchAll(/^([^:\n]+):[^:\n]*:([1-9]\d{0,8}):(\d{1,9}):/gm)
  const [, , user = fallbackUserId, group = fallbackUserId] =
    [...accounts].find(([, name]) => names.includes(name)) ?? []
  return { uid: Number(user), gid: Number(group) }
}

function loadTextInRoot(root: string, path: string): string {
  try {
    const file = root + resolvePathInRoot(root, path)
    return symlinkSafeFs.on(file, pinned => (statSync(pinned).size > textBytesMax ? '' : readFileSync(pinned, 'utf8')))
  } catch {
    // Ignore the error, because most arguments of a command are not paths of files.
    return ''
  }
}
