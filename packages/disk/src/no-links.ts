// File operations for folders in which a service can write. The service runs in a sandbox, but the peer does not. So a link could lead the
// peer to its keys, and a pipe could block it for ever.
//
// A check before each operation is not enough, because a running service can replace a folder right after the check. So an operation first
// *pins* its entry: it opens the entry, and asks Linux where the open entry lies. If that is the given path, the path had no link. The
// operation then works on `/proc/self/fd/<number>`, which stays the same entry whatever the service does.
//
// Callers must resolve the operator's own links first, as `dataPaths` does. Other systems have no sandbox, and get plain operations.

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
import { errorCodeOf, unlessMissing } from '@instar/core'
import { syncPath } from './durable-file.js'
import { helperFor } from './file-helper.js'

type Path = string | Buffer

/** Node's permission model hides `/proc`. A process under that model has no more rights than the service. */
const canPin = process.platform === 'linux' && !('permission' in process) && existsSync('/proc/self/fd')
/** The number is `O_PATH`. With it, opening needs no permission, and has no effect on a pipe or a device. */
const pinFlags = 0o10000000 | constants.O_NOFOLLOW
const textBytesMax = 64 * 1024
const unlinksAtOnce = 32

/** Operations that throw ELOOP instead of following a link in any part of a path. */
export const noLinks = {
  on,
  at,
  makeFolder,
  list,
  text,
  sync: orInHelper('sync', (path: Path) => on(path, syncPath)),
  rename: orInHelper('rename', (from: Path, to: Path) => at(from, source => at(to, target => rename(source, target)))),
  /** Creates a private file. Fails if the name exists. */
  create: async (path: Path, content = ''): Promise<void> =>
    at(path, file => writeFile(file, content, { flag: 'wx', mode: 0o600 })),
  /** Deletes an entry with all its contents, if it exists. */
  remove: orInHelper('remove', async (path: Path) => {
    try {
      await at(path, removeEntry)
    } catch (error) {
      unlessMissing(error)
    }
  })
}

/** Lets the helper repeat an operation for which this process lacks the rights. */
function orInHelper<A extends Path[]>(name: string, work: (...paths: A) => Promise<void>): typeof work {
  return async (...paths) => {
    try {
      await work(...paths)
    } catch (error) {
      await helperFor(error).call(name, ...paths)
    }
  }
}

/** Reads in a folder that a container has closed to the peer's user. */
function outputOfHelper(error: unknown, folder: Path, words: readonly string[]): string | undefined {
  const helper = helperFor(error)
  return on(folder, pinned => helper.runSync(Number(basename(pinned.toString())), words))
}

/** Runs `work` on an ordinary file or folder. The path that `work` gets is valid until it returns, or until its promise settles. */
function on<T>(path: Path, work: (pinned: Buffer) => T): T {
  const wanted = toBytes(path)
  return pin(wanted, pinned => {
    const name = wanted.toString('latin1')
    // Linux adds the suffix if the entry has been deleted or replaced since it was opened.
    if (canPin && ![name, `${name} (deleted)`].includes(readlinkSync(pinned, 'latin1'))) throw refusal(wanted)
    return work(pinned)
  })
}

/** Runs `work` on a name in a pinned folder. The entry may be a link, so `work` must not follow it: `lstat` is safe, and `chmod` is not. */
function at<T>(path: Path, work: (entry: Buffer) => T): T {
  const bytes = toBytes(path)
  const slash = bytes.lastIndexOf('/')
  const name = bytes.subarray(slash)
  if (/^\/\.{0,2}$/.test(name.toString())) throw refusal(bytes)
  return canPin ? on(bytes.subarray(0, slash || 1), folder => work(Buffer.concat([folder, name]))) : work(bytes)
}

/** Creates a private folder and its parents, unless they exist. */
async function makeFolder(path: string): Promise<void> {
  if (existsSync(path)) {
    on(path, () => undefined)
    return
  }
  await makeFolder(dirname(path))
  await at(path, entry => mkdir(entry, { recursive: true, mode: 0o700 }))
}

/** Lists the names in a folder. A missing folder has none. */
function list(path: Path): string[] {
  try {
    return on(path, folder => readdirSync(folder))
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return []
    const names = outputOfHelper(error, path, ['find', '/dev/fd/3/', '-maxdepth', '1', '-printf', '%P/'])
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
    return outputOfHelper(error, dirname(String(path)), ['dd', ...options, 'count=1'])
  }
}

/** Deletes an entry, even if a service has write-protected its folders, or replaces them by links meanwhile. Trusts the entry's parents. */
export const removeDirectory = orInHelper('removeDirectory', removeEntry)

async function removeEntry(path: Path): Promise<void> {
  try {
    await unlink(path).catch(async (error: unknown) => {
      if (errorCodeOf(error) !== (process.platform === 'linux' ? 'EISDIR' : 'EPERM')) throw error
      await pin(path, removeEntries)
      await rmdir(path)
    })
  } catch (error) {
    unlessMissing(error)
  }
}

async function removeEntries(folder: Buffer): Promise<void> {
  if ((statSync(folder).mode & 0o700) !== 0o700) await chmod(folder, 0o700)
  const entries = await readdir(folder, { encoding: 'buffer', withFileTypes: true })
  const remove = ({ name }: { name: Buffer }) => removeEntry(Buffer.concat([folder, Buffer.from('/'), name]))
  const files = entries.filter(each => !each.isDirectory())
  for (let start = 0; start < files.length; start += unlinksAtOnce) {
    const running = files.slice(start, start + unlinksAtOnce).map(remove)
    // All must end before the folder is unpinned, because another file can then get its number.
    await Promise.allSettled(running)
    await Promise.all(running)
  }
  for (const each of entries) if (each.isDirectory()) await remove(each)
}

/** Like `noLinks.on`, for an entry whose parents no service can replace. */
export function pin<T>(path: Path, work: (pinned: Buffer) => T): T {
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
    if (!found.isFile() && !found.isDirectory()) throw refusal(path)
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

function refusal(path: Path): Error {
  const message = `${path.toString()} or a folder above it is a link or a special file, which the peer does not follow`
  return Object.assign(new Error(message), { code: 'ELOOP' })
}
