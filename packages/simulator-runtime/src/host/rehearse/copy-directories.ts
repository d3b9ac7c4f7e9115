import { constants, copyFile, lstat, mkdir, open, opendir, readlink, rm, symlink } from 'node:fs/promises'
import { join } from 'node:path'
import { closing, unlessMissing } from '@instar/core'
import { findDirectory, makeDirectory } from '../directory/directories.js'

/** Controls how fast background work runs while calls are served. */
export interface Pace {
  readonly signal: AbortSignal
  /** Runs one part of the work and then pauses. */
  beside(work: () => Promise<void>): Promise<void>
}

export interface DirectoriesCopy {
  readonly from: string
  readonly to: string
  readonly spaces: readonly string[]
  readonly pace: Pace
  readonly progress: { files: number; bytes: number }
}

/** The maximum number of rounds that copy changed files. A final round then blocks commands and copies all remaining files. */
const roundsMax = 5
/** When no more than this many files have changed, the last round copies them while commands wait. */
const lastRoundMax = 8
const chunkBytes = 1024 * 1024

/**
 * Copies the files of the given states while commands keep running. Changed files are recopied until only a few changes remain. Returns a
 * function for the final round, which the caller must run with commands blocked. Returns `undefined` if the states have no files.
 */
export async function copyDirectories(init: DirectoriesCopy): Promise<(() => Promise<void>) | undefined> {
  const copies: DirectoryCopy[] = []
  for (const space of init.spaces) {
    const from = await findDirectory(init.from, space)
    if (from !== undefined) copies.push(new DirectoryCopy(from, await makeDirectory(init.to, space), init))
  }
  if (copies.length === 0) return undefined
  for (let round = 0; round < roundsMax; round++) {
    let changed = 0
    for (const copy of copies) changed += await copy.round(work => init.pace.beside(work))
    if (changed <= lastRoundMax) break
  }
  return async () => {
    for (const copy of copies) await copy.round(work => work())
  }
}

type Run = (work: () => Promise<void>) => Promise<void>

class DirectoryCopy {
  readonly #from: string
  readonly #to: string
  readonly #init: DirectoriesCopy
  /** Size, time and inode of each file when it was copied. They show whether the file has changed since. */
  #marks = new Map<string, string>()
  /** Bytes that this round has already added to the progress. */
  #counted = 0

  constructor(from: string, to: string, init: DirectoriesCopy) {
    this.#from = from
    this.#to = to
    this.#init = init
  }

  /** Copies the files that have changed since the last round, and removes the copies of deleted files. Returns the number of changes. */
  async round(run: Run): Promise<number> {
    const seen = new Map<string, string>()
    let changed = await this.#walk('', seen, run)
    for (const path of this.#marks.keys()) {
      if (seen.has(path)) continue
      await rm(join(this.#to, path), { recursive: true, force: true })
      changed++
    }
    const { progress } = this.#init
    const [before, after] = [sizeOf(this.#marks), sizeOf(seen)]
    progress.files += after.files - before.files
    // Count each file once, even if it was copied twice. Also count files that were cloned without reading them.
    progress.bytes += after.bytes - before.bytes - this.#counted
    this.#counted = 0
    this.#marks = seen
    return changed
  }

  async #walk(folder: string, seen: Map<string, string>, run: Run): Promise<number> {
    let changed = 0
    for await (const each of await opendir(join(this.#from, folder))) {
      this.#init.pace.signal.throwIfAborted()
      const path = join(folder, each.name)
      const before = this.#marks.get(path)
      if (before !== undefined && (before === directoryMark) !== each.isDirectory())
        await rm(join(this.#to, path), { recursive: true, force: true })
      if (each.isDirectory()) {
        seen.set(path, directoryMark)
        // Some databases refuse a folder that other users can read.
        await mkdir(join(this.#to, path), { recursive: true, mode: 0o700 })
        changed += (await this.#walk(path, seen, run).catch(unlessMissing)) ?? 0
        continue
      }
      const copyIfChanged = async (): Promise<number> => {
        const mark = await markOf(join(this.#from, path))
        seen.set(path, mark)
        if (before === mark) return 0
        if (each.isSymbolicLink()) await this.#copyLink(path)
        else if (each.isFile()) await this.#copyFile(path, run)
        return 1
      }
      // Ignore a file that disappears while it is copied. The next round deletes its copy.
      changed += (await copyIfChanged().catch(unlessMissing)) ?? 0
    }
    return changed
  }

  async #copyLink(path: string): Promise<void> {
    await rm(join(this.#to, path), { force: true })
    await symlink(await readlink(join(this.#from, path)), join(this.#to, path))
  }

  /**
   * Clones the file if the file system supports copy-on-write. Otherwise copies it in chunks, so that the disk can serve other requests in
   * between.
   */
  async #copyFile(path: string, run: Run): Promise<void> {
    const [from, to] = [join(this.#from, path), join(this.#to, path)]
    if (await isShared(from, to)) return
    await closing(await open(from, 'r'), async source =>
      closing(await open(to, 'w', (await source.stat()).mode & 0o777), async copy => {
        const buffer = Buffer.allocUnsafe(chunkBytes)
        let at = 0
        let count = chunkBytes
        while (count === chunkBytes) {
          await run(async () => {
            count = (await source.read(buffer, 0, chunkBytes, at)).bytesRead
            if (count > 0) await copy.write(buffer, 0, count, at)
            at += count
            this.#counted += count
            this.#init.progress.bytes += count
          })
        }
      })
    )
  }
}

const directoryMark = 'directory'
/**
 * If a file was copied within this time after its last change, it is copied again. File timestamps are coarse, so a second change might not
 * show in the timestamp.
 */
const freshMs = 50

async function markOf(path: string): Promise<string> {
  const { size, mtimeNs, mtimeMs, ino } = await lstat(path, { bigint: true })
  const isFresh = Date.now() - Number(mtimeMs) < freshMs
  return `${size} ${mtimeNs} ${ino}${isFresh ? ` seen at ${performance.now()}` : ''}`
}

function sizeOf(marks: ReadonlyMap<string, string>): { readonly files: number; readonly bytes: number } {
  let files = 0
  let bytes = 0
  for (const mark of marks.values()) {
    if (mark === directoryMark) continue
    files++
    bytes += Number.parseInt(mark)
  }
  return { files, bytes }
}

async function isShared(from: string, to: string): Promise<boolean> {
  try {
    await copyFile(from, to, constants.COPYFILE_FICLONE_FORCE)
    return true
  } catch {
    // Ignore the error, because most file systems cannot clone files. Any other problem will show when the file is read.
    return false
  }
}
