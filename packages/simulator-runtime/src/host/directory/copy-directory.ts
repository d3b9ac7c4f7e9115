import { randomBytes } from 'node:crypto'
import { chmod, constants, copyFile, lstat, mkdir, readdir, readlink, stat, symlink, utimes } from 'node:fs/promises'
import { join } from 'node:path'
import { removeDirectory } from './directories.js'

/**
 * Copies the contents of a directory into an empty directory, with their modes and modification times. Files are cloned where the file
 * system has reflinks. Sockets and pipes are left out, because they hold no data.
 */
export async function copyDirectory(
  from: string,
  to: string,
  signal: AbortSignal,
  links: 'keep' | 'follow' = 'keep'
): Promise<void> {
  for (const name of await readdir(from)) {
    signal.throwIfAborted()
    const [source, target] = [join(from, name), join(to, name)]
    const found = await (links === 'keep' ? lstat : stat)(source)
    if (found.isDirectory()) {
      await mkdir(target)
      await copyDirectory(source, target, signal, links)
      await chmod(target, found.mode & 0o7777)
    } else if (found.isFile()) {
      await copyFile(source, target, constants.COPYFILE_FICLONE)
      await utimes(target, found.atimeMs / 1000, found.mtimeMs / 1000)
    } else if (found.isSymbolicLink()) await symlink(await readlink(source), target)
  }
}

/**
 * Gives a transform a temporary copy of the directory that it reads, so that the original stays unchanged (R13). Write-protecting the
 * original would not work: SQLite in WAL mode, LevelDB and many other stores write files even when they only read.
 */
export async function withCopyOf(
  path: string | undefined,
  signal: AbortSignal,
  work: (copy: string | undefined) => Promise<void>
): Promise<void> {
  if (path === undefined) return work(undefined)
  // Use a name that no state has. If the process crashes, the next start then deletes the copy as an unused directory.
  const copy = `${path}.copy${randomBytes(4).toString('hex')}`
  await mkdir(copy, { mode: 0o700 })
  try {
    // A sandboxed process is not allowed to create symbolic links, so it copies their targets.
    await copyDirectory(path, copy, signal, 'permission' in process ? 'follow' : 'keep')
    await work(copy)
  } finally {
    await removeDirectory(copy)
  }
}
