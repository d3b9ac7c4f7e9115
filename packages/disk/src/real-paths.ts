// Symbolic links are resolved once, where a path enters Instar. Node's permission model refuses a path with a link, and comparing two
// spellings of one path gives a wrong result. Links are common: on macOS, /tmp, /var and therefore TMPDIR lie behind one.

import { existsSync, mkdtempSync, realpathSync } from 'node:fs'
// oxlint-disable-next-line no-restricted-imports -- all other code gets the temporary folder from this file
import { tmpdir } from 'node:os'
import { basename, dirname, join, resolve } from 'node:path'

/** Makes a path absolute, and resolves its symbolic links. The last components of the path do not need to exist. */
export function resolveRealPath(given: string): string {
  const path = resolve(given)
  return existsSync(path) ? realpathSync.native(path) : join(resolveRealPath(dirname(path)), basename(path))
}

/** Returns the real path of the system's folder for temporary files. */
export function resolveTemporaryRoot(): string {
  return resolveRealPath(tmpdir())
}

/** Creates a temporary folder that only this user can access, and returns its real path. The caller must remove the folder. */
export function createTemporaryFolder(prefix: string, parent = tmpdir()): string {
  return mkdtempSync(join(resolveRealPath(parent), prefix))
}
