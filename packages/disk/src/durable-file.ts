// All code that syncs files to disk (fsync) is in this module. A test enforces that.
import { execFile } from 'node:child_process'
import { constants, open, readdir, rename, rm, type FileHandle } from 'node:fs/promises'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import { useAndClose } from '@instar/formats'

let canSync = true

/**
 * Turns off the syncs of this process until it exits. Only for a process whose files are deleted afterwards, such as a rehearsal: Node's
 * permission model forbids fsync there.
 */
export function disableFileSyncs(): void {
  canSync = false
}

/** The data to write at the current position, or a function that changes the file. */
type FileContent = string | Uint8Array | ((file: FileHandle) => Promise<void>)

/** Changes an open file, and waits until its data and its size are on disk. All synced writes of files pass through this function. */
export async function writeSynced(file: FileHandle, content: FileContent): Promise<void> {
  await (typeof content === 'function' ? content(file) : file.writeFile(content))
  if (canSync) await file.datasync()
}

/** Syncs an existing file or directory. Until a directory is synced, a power cut can undo the creation or renaming of a file in it. */
export async function syncPath(path: string | Buffer): Promise<void> {
  if (canSync) await useAndClose(await open(path, 'r'), handle => handle.sync())
}

/** Above this number of files, one sync of the whole file system is faster than a sync of each file. */
const individualSyncsMax = 200

/** Syncs a folder with all its files and folders. Does not follow links. */
export async function syncFolderTree(folder: string): Promise<void> {
  // Use buffers for paths, because the names of a service's files may not be valid UTF-8.
  const [paths, folders] = [[Buffer.from(folder)], [Buffer.from(folder)]]
  let mayTryWhole = process.platform === 'linux'
  for (const parent of folders) {
    for (const entry of await readdir(parent, { withFileTypes: true, encoding: 'buffer' })) {
      const path = Buffer.concat([parent, Buffer.from('/'), entry.name])
      if (entry.isDirectory()) folders.push(path)
      if (entry.isDirectory() || entry.isFile()) paths.push(path)
    }
    if (!mayTryWhole || paths.length <= individualSyncsMax) continue
    if (await trySyncFileSystem(folder)) return
    mayTryWhole = false
  }
  for (const path of paths.reverse()) await syncPath(path)
}

/**
 * Syncs the whole file system that contains `path`. It runs the `sync` command, because Node has no `syncfs`. Returns false if the command
 * is missing or fails.
 */
export async function trySyncFileSystem(path: string): Promise<boolean> {
  return promisify(execFile)('/bin/sync', ['-f', '--', path]).then(
    () => true,
    () => false
  )
}

/** Writes a file in place, and waits until its content and its directory entry are on disk. A new file gets mode 0600. */
export async function writeFileSynced(path: string, content: FileContent, flag: 'w' | 'wx' | 'a'): Promise<void> {
  await useAndClose(await open(path, flag, 0o600), file => writeSynced(file, content))
  await syncPath(dirname(path))
}

/** Replaces a file in one atomic step. After a crash, the file has the old or the new content. A failed write keeps the old content. */
export async function replaceFileAtomically(
  path: string,
  content: FileContent,
  mode: number,
  temporary = `${path}.new`
): Promise<void> {
  const { O_WRONLY, O_CREAT, O_TRUNC, O_NOFOLLOW, O_NONBLOCK } = constants
  // Do not follow links or block on open, because a service may have put a symbolic link or a pipe at the temporary path.
  const file = await open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW | O_NONBLOCK, mode)
  try {
    await useAndClose(file, () => writeSynced(file, content))
    await rename(temporary, path)
  } catch (thrown) {
    // Ignore a failed cleanup, because the original error is more useful.
    await rm(temporary, { force: true }).catch(() => undefined)
    throw thrown
  }
  await syncPath(dirname(path))
}
