// File operations for folders in which a service can write. The service runs in a sandbox, but the peer does not. So the service could
// plant a symbolic link that points to the peer's keys, or a pipe that blocks the peer for ever.
//
// A check before each operation is not enough, because a running service can replace a folder right after the check. So an operation first
// *pins* its file or folder: it opens the entry, and asks Linux for the real path of the descriptor. If that equals the given path, the
// path contained no link. The operation then uses `/proc/self/fd/<number>`, which refers to the same entry whatever the service does.
//
// Callers must resolve the operator's own links first, as `dataPaths` does. Other operating systems have no sandbox, and use plain file
// operations.

import {
  closeSync,
  constants,
  existsSync,
  fstatSync,
  openSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  statSync
} from 'node:fs'
import { chmod, mkdir, readdir, rename, rmdir, unlink, writeFile } from 'node:fs/promises'
import { basename, dirname, resolve } from 'node:path'
import { errorCodeOf, ignoreMissingFile } from '@instar/formats'
import { syncPath } from './durable-file.js'
import { getFileHelperOrRethrow } from './file-helper.js'

type Path = string | Buffer

/**
 * Whether files and folders can be pinned, that is, accessed through `/proc/self/fd`. Node's permission model hides `/proc`. But a process
 * under that model needs no protection from symlinks, because it has no more rights than the service.
 */
const canPin = process.platform === 'linux' && !('permission' in process) && existsSync('/proc/self/fd')
/** The octal constant is Linux's `O_PATH`. With this flag, opening needs no permission on the entry, and has no side effect on a pipe or a device. */
const pinFlags = 0o10000000 | constants.O_NOFOLLOW
const textBytesMax = 64 * 1024
const concurrentUnlinksMax = 32

/** File operations that throw ELOOP instead of following a symbolic link in any part of a path. */
export const symlinkSafeFs = {
  on,
  at,
  makeFolder,
  list,
  text,
  sync: withHelperFallback('sync', (path: Path) => on(path, syncPath)),
  rename: withHelperFallback('rename', (from: Path, to: Path) =>
    at(from, source => at(to, target => rename(source, target)))
  ),
  /** Creates a file that only its owner can access. Fails if the path already exists. */
  create: async (path: Path, content = ''): Promise<void> =>
    at(path, file => writeFile(file, content, { flag: 'wx', mode: 0o600 })),
  /** Deletes an entry with all its contents, if it exists. */
  remove: withHelperFallback('remove', async (path: Path) => {
    try {
      await at(path, removeEntry)
    } catch (error) {
      ignoreMissingFile(error)
    }
  })
}

/** Wraps a file operation, so that it is retried in the file helper process if it fails with a permission error. */
function withHelperFallback<A extends Path[]>(name: string, work: (...paths: A) => Promise<void>): typeof work {
  return async (...paths) => {
    try {
      await work(...paths)
    } catch (error) {
      await getFileHelperOrRethrow(error).call(name, ...paths)
    }
  }
}

/**
 * Runs a command in the file helper process, and returns its output. This is used to read a container's folder that the peer's user may not
 * access.
 */
function runCommandInHelper(error: unknown, folder: Path, words: readonly string[]): string | undefined {
  const helper = getFileHelperOrRethrow(error)
  return on(folder, pinned => helper.runSync(Number(basename(pinned.toString())), words))
}

/**
 * Pins (opens and holds) an ordinary file or folder, checks that its path contains no symlink, and runs `work` on it. The path that `work`
 * receives is valid until `work` returns, or until its promise settles.
 */
function on<T>(path: Path, work: (pinned: Buffer) => T): T {
  const wanted = toBytes(path)
  return withPinnedFileOrFolder(wanted, pinned => {
    const name = wanted.toString('latin1')
    // Linux appends ` (deleted)` to the path if the entry has been deleted or replaced since it was opened.
    if (canPin && ![name, `${name} (deleted)`].includes(readlinkSync(pinned, 'latin1'))) throw linkRefusedError(wanted)
    return work(pinned)
  })
}

/**
 * Pins (opens and holds) the parent folder of a path, and runs `work` on the entry inside that folder. The entry itself may be a symlink,
 * so `work` must not follow it: `lstat` is safe, but `chmod` is not.
 */
function at<T>(path: Path, work: (entry: Buffer) => T): T {
  const bytes = toBytes(path)
  const slash = bytes.lastIndexOf('/')
  const name = bytes.subarray(slash)
  if (/^\/\.{0,2}$/.test(name.toString())) throw linkRefusedError(bytes)
  return canPin ? on(bytes.subarray(0, slash || 1), folder => work(Buffer.concat([folder, name]))) : work(bytes)
}

/** Creates a folder and its missing parents, with access for the owner only. */
async function makeFolder(path: string): Promise<void> {
  if (existsSync(path)) {
    on(path, () => undefined)
    return
  }
  await makeFolder(dirname(path))
  await at(path, entry => mkdir(entry, { recursive: true, mode: 0o700 }))
}

/** Lists the names in a folder. Returns an empty list if the folder does not exist. */
function list(path: Path): string[] {
  try {
    return on(path, folder => readdirSync(folder))
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return []
    const names = runCommandInHelper(error, path, ['find', '/dev/fd/3/', '-maxdepth', '1', '-printf', '%P/'])
    if (names === undefined) throw error
    return names.split('/').filter(Boolean)
  }
}

/** Returns the content of a small ordinary file. Undefined if the path names anything else. */
function text(path: Path): string | undefined {
  try {
    return on(path, file => (statSync(file).size > textBytesMax ? undefined : readFileSync(file, 'utf8')))
  } catch (error) {
    if (['ENOENT', 'ENOTDIR', 'EISDIR', 'ELOOP'].includes(errorCodeOf(error))) return undefined
    const options = [`if=/dev/fd/3/${basename(String(path))}`, 'iflag=nofollow,nonblock', `bs=${textBytesMax}`]
    return runCommandInHelper(error, dirname(String(path)), ['dd', ...options, 'count=1'])
  }
}

/**
 * Deletes a file or folder recursively, even if a service has write-protected its subfolders, or replaces them with links during the
 * deletion. The parent folders of the path are not checked for links.
 */
export const removeDirectory = withHelperFallback('removeDirectory', removeEntry)

async function removeEntry(path: Path): Promise<void> {
  try {
    await unlink(path).catch(async (error: unknown) => {
      if (errorCodeOf(error) !== (process.platform === 'linux' ? 'EISDIR' : 'EPERM')) throw error
      await withPinnedFileOrFolder(path, removeEntries)
      await rmdir(path)
    })
  } catch (error) {
    ignoreMissingFile(error)
  }
}

async function removeEntries(folder: Buffer): Promise<void> {
  if ((statSync(folder).mode & 0o700) !== 0o700) await chmod(folder, 0o700)
  const entries = await readdir(folder, { encoding: 'buffer', withFileTypes: true })
  const remove = ({ name }: { name: Buffer }) => removeEntry(Buffer.concat([folder, Buffer.from('/'), name]))
  const files = entries.filter(each => !each.isDirectory())
  for (let start = 0; start < files.length; start += concurrentUnlinksMax) {
    const running = files.slice(start, start + concurrentUnlinksMax).map(remove)
    // Wait for all deletions, even if one fails. The folder's descriptor is closed afterwards, and its number could then refer to another file.
    await Promise.allSettled(running)
    await Promise.all(running)
  }
  for (const each of entries) if (each.isDirectory()) await remove(each)
}

/**
 * Pins a file or folder: opens it without following a symlink in the last path component, and passes `work` a path that keeps referring to
 * the opened entry. Unlike `symlinkSafeFs.on`, this function does not check the parent folders for symlinks. So use it only if no service
 * can replace those folders.
 */
export function withPinnedFileOrFolder<T>(path: Path, work: (pinned: Buffer) => T): T {
  if (!canPin) return work(Buffer.from(path))
  const descriptor = openSync(path, pinFlags)
  const pinned = `/proc/self/fd/${descriptor}`
  const explain = (error: unknown): never => {
    for (const field of ['message', 'path', 'dest']) {
      const words: unknown = error instanceof Error && Reflect.get(error, field)
      if (typeof words === 'string' && words.includes(pinned))
        Reflect.set(
          error as Error,
          field,
          words.replace(new RegExp(`${pinned}\\b`, 'g'), () => path.toString())
        )
    }
    throw error
  }
  let result: T | undefined
  try {
    const found = fstatSync(descriptor)
    if (!found.isFile() && !found.isDirectory()) throw linkRefusedError(path)
    result = work(Buffer.from(pinned))
    return result instanceof Promise ? (result.catch(explain).finally(() => closeSync(descriptor)) as T) : result
  } catch (error) {
    return explain(error)
  } finally {
    if (!(result instanceof Promise)) closeSync(descriptor)
  }
}

function toBytes(path: Path): Buffer {
  return typeof path === 'string' ? Buffer.from(resolve(path)) : path
}

function linkRefusedError(path: Path): Error {
  const message = `${path.toString()} or a folder above it is a link or a special file, which the peer does not follow`
  return Object.assign(new Error(message), { code: 'ELOOP' })
}
