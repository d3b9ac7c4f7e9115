import { readFileSync, statSync } from 'node:fs'
import { access } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { errorCodeOf, InstarError, messageOf } from '@instar/formats'

/**
 * Explains why this process cannot use a path. Possible reasons are its owner, its mode, a read-only file system, a mount point, or a file
 * in place of a directory. Undefined for all other errors.
 */
export function toPathError(path: string, thrown: unknown): InstarError | undefined {
  const { code, path: exact = path, syscall } = (thrown ?? {}) as NodeJS.ErrnoException
  // Errors of LevelDB have no code. Their message contains the text of the system error.
  const text = `${code ?? ''} ${messageOf(thrown)} ${messageOf((thrown as Error | undefined)?.cause)}`
  const options = { detail: { path: exact }, cause: thrown }
  if (/\b(EACCES|EPERM)\b|Permission denied|Operation not permitted/.test(text))
    return new InstarError('AccessDenied', describeAccessDenied(exact), options)
  if (/\bEROFS\b|Read-only file system/.test(text)) {
    const message = `${exact} cannot be written, because its file system is read-only: mount it writable, or name another directory.`
    return new InstarError('AccessDenied', message, options)
  }
  if (code === 'EBUSY' && syscall === 'rename') {
    const message = `${path} cannot be replaced, because it is a mount point: mount the directory above it instead.`
    return new InstarError('AccessDenied', message, { detail: { path }, cause: thrown })
  }
  if (code === 'ENOTDIR' || (code === 'EEXIST' && syscall === 'mkdir'))
    return new InstarError('BadInput', `${findFileInPath(exact)} is a file, and a directory is needed there.`, options)
  return undefined
}

/**
 * Throws if the process runs as root in another user's data directory. That user would be unable to open the files that root creates.
 *
 * @param owned a path whose owner is the peer's user
 * @throws InstarError AccessDenied
 */
export function assertNotRootInUserDirectory(root: string, owned: string): void {
  const owner = process.geteuid?.() === 0 ? statSync(owned, { throwIfNoEntry: false })?.uid : undefined
  if (owner === undefined || owner === 0) return
  const user = userName(owner)
  throw new InstarError(
    'AccessDenied',
    `The peer in ${root} belongs to ${user}, who could not open files that root creates there: run the command as ${user}.`,
    { detail: { path: root } }
  )
}

/** Whether a path exists. @throws InstarError AccessDenied, BadInput if this process may not check the path */
export async function pathExists(path: string): Promise<boolean> {
  try {
    await access(path)
    return true
  } catch (thrown) {
    if (errorCodeOf(thrown) === 'ENOENT') return false
    throw toPathError(path, thrown) ?? thrown
  }
}

/** Returns the path component that is a file where a directory was expected. */
function findFileInPath(path: string): string {
  for (let at = resolve(path); at !== dirname(at); at = dirname(at)) {
    try {
      if (!statSync(at).isDirectory()) return at
    } catch {
      // This part of the path does not exist. Continue with its parent.
    }
  }
  return path
}

function describeAccessDenied(path: string): string {
  const { at, owner } = ownerOf(resolve(path))
  const user = userName(process.geteuid?.())
  return owner === user
    ? `The user ${user} may not use ${path}: look at its mode, and at the modes of the directories above it.`
    : `The user ${user} may not use ${at}, which belongs to ${owner}: run the command as ${owner}, or change the owner.`
}

/** Returns the owner of a path. If the path is inaccessible, returns the owner of its nearest accessible ancestor. */
function ownerOf(path: string): { readonly at: string; readonly owner: string } {
  try {
    return { at: path, owner: userName(statSync(path).uid) }
  } catch {
    const above = dirname(path)
    return above === path ? { at: path, owner: userName(undefined) } : ownerOf(above)
  }
}

function userName(id: number | undefined): string {
  if (id === undefined) return 'another user'
  try {
    const users = readFileSync('/etc/passwd', 'utf8').split('\n')
    const name = users.map(line => line.split(':')).find(([, , uid]) => uid === String(id))?.[0]
    return name ?? `user ${id}`
  } catch {
    // Some systems have no file of user names. Fall back to the numeric user id.
    return `user ${id}`
  }
}
