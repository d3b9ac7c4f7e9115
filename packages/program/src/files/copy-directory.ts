// Copies a directory in rounds, so that its service can keep running until the last round. Each round copies only what has changed.
//
// A file counts as unchanged if its inode, size and change time (ctime) are the same. No process can set the change time. Three things can
// still hide a write, and each has a defence:
// - Linux updates the time only at the first write to a page of an `mmap`. So the copy flushes each file before reading it. The flush makes
//   the next write a first write again.
// - That works only on some file systems. On all others, each round compares the contents of all files.
// - The time is coarse, and a long write sets it only at its start. So the next round compares the contents of a recently changed file.
//
// The service can replace any entry by a link at any time. So all access goes through `noLinks`.
//
// Paths are strings with one character per byte here, because file names need not be valid UTF-8.

import { randomBytes } from 'node:crypto'
import { lstatSync, readdirSync, readlinkSync, statSync, type Stats } from 'node:fs'
import { chmod, constants, copyFile, link, mkdir, open, rename, statfs, symlink } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { closing, errorCodeOf, InstarError } from '@instar/core'
import { noLinks, syncPath } from '@instar/disk'
import { copyAttributes, extendedAttributesOf, whyNotRestorable } from './attributes.js'
import { isOfService } from './directories.js'
import { isWhiteout, makeWhiteout } from './roots.js'

export interface DirectoryCopyInit {
  readonly from: string
  /** An empty directory, or the result of the earlier copy that `marks` describes. */
  readonly to: string
  readonly signal: AbortSignal
  /** Whether a service can change the files between the first and the last round. */
  readonly isLive?: boolean
  /** Whether each round syncs its result to the disk. */
  readonly isDurable?: boolean
  readonly marks?: Marks
  /** Receives the size of the copy after each part of the work. */
  readonly onProgress?: ((bytes: number) => void) | undefined
  /** Runs after each part of the work of `catchUp`, and may pause it. */
  readonly rest?: (tookMs: number) => Promise<void>
}

/** Describes each copied path as it was before it was read. The first letter is its kind: directory, file, link, whiteout or hard link. */
type Marks = Map<string, string>

interface Entry {
  readonly path: string
  readonly stats: Stats
  readonly mark: string
}

/** The mark of a file whose contents the next round must compare. */
const unsure = 'f'
const recentMs = 10_000
/** The magic numbers of ext4, XFS and Btrfs. */
const tracksMappedWrites = new Set([0xef53, 0x58465342, 0x9123683e])
const roundsMax = 5
const briefMs = 100
const filesAtOnce = 8
const chunkBytes = 1024 * 1024
const blockBytes = 64 * 1024

/** Copies contents, hard links and attributes. Sockets and pipes are left out, because they hold no data. */
export class DirectoryCopy {
  readonly marks: Marks
  /** The size of the copy. It grows during the first round. */
  readonly size = { files: 0, bytes: 0 }
  readonly #init: DirectoryCopyInit
  readonly #from: string
  readonly #to: string
  #isLast = false
  #busyMs = 0
  #restedAt = 0

  constructor(init: DirectoryCopyInit) {
    this.#init = init
    this.marks = new Map(init.marks)
    this.#from = Buffer.from(resolve(init.from)).toString('latin1')
    this.#to = Buffer.from(resolve(init.to)).toString('latin1')
  }

  /** Copies while the service runs, until the rounds stop getting shorter. Returns the expected duration of `finish` in milliseconds. */
  async catchUp(): Promise<number> {
    let beforeMs = Infinity
    for (let round = 1; ; round++) {
      const tookMs = await this.#round()
      if (this.#init.isLive !== true || round === roundsMax || tookMs < briefMs || tookMs > 0.7 * beforeMs)
        return tookMs
      beforeMs = tookMs
    }
  }

  /** Runs the last round, and returns its duration in milliseconds. No process may change the files meanwhile. */
  finish(): Promise<number> {
    this.#isLast = true
    return this.#round()
  }

  async #round(): Promise<number> {
    this.#busyMs = 0
    this.#restedAt = performance.now()
    const found = await this.#scan()
    const touched = new Set<string>()
    for (const [path, mark] of [...this.marks].reverse()) {
      if (found.get(path)?.mark[0] === mark[0]) continue
      await noLinks.remove(this.#target(path))
      this.marks.delete(path)
      touched.add(dirname(path))
    }
    const entries = [...found.values()].filter(each => !isHardLink(each))
    const changed = entries.filter(({ path, mark }) => mark === unsure || mark !== this.marks.get(path))
    const update = async (entry: Entry): Promise<void> => {
      // A small file is overwritten in place, so its directory does not change.
      const isInPlace = this.marks.has(entry.path) && entry.stats.isFile() && entry.stats.size <= chunkBytes
      if (!(await this.#update(entry))) return
      if (!isInPlace) touched.add(dirname(entry.path))
      if (entry.stats.isFile() || entry.stats.isDirectory()) touched.add(entry.path)
    }
    // Directories come before their contents, and large files pause between their chunks.
    const isAlone = ({ stats }: Entry): boolean => stats.isDirectory() || stats.size > chunkBytes
    await this.#each(changed.filter(isAlone), 1, update)
    await this.#each(
      changed.filter(each => !isAlone(each)),
      filesAtOnce,
      update
    )
    await this.#each([...found.values()].filter(isHardLink), filesAtOnce, async entry => {
      if (await this.#link(entry)) touched.add(dirname(entry.path))
    })
    for (const { path, stats } of this.#isLast ? entries : [])
      if (stats.isDirectory() && (stats.mode & 0o700) !== 0o700)
        await noLinks.on(this.#target(path), folder => chmod(folder, stats.mode & 0o7777))
    const unsynced = [...touched].filter(path => path === '/' || this.marks.has(path))
    if (this.#init.isDurable === true) await this.#each(unsynced, filesAtOnce, path => noLinks.sync(this.#target(path)))
    const files = entries.filter(({ stats }) => !stats.isDirectory())
    this.size.files = files.length
    this.size.bytes = files.reduce((sum, { stats }) => sum + stats.size, 0)
    await this.#rest()
    return this.#busyMs
  }

  /** Lists all entries, parents first. Synchronous calls are several times faster here, and callers wait for the last scan. */
  async #scan(): Promise<Map<string, Entry>> {
    const { from, isLive } = this.#init
    const hasGoodTimes = isLive !== true || tracksMappedWrites.has((await statfs(from)).type)
    const found = new Map<string, Entry>()
    const firstNames = new Map<string, string>()
    const root = statSync(from)
    const entryOf = (path: string, source: Buffer): Entry | undefined => {
      const stats = lstatSync(source)
      const { dev, ino, size, ctimeMs, mode, uid, gid } = stats
      if (stats.isSymbolicLink()) return { path, stats, mark: `l${readlinkSync(source, 'latin1')}` }
      if (stats.isDirectory()) {
        const flaw = isLive === true ? whyNotRestorable(this.#source(path), stats, root) : undefined
        if (flaw !== undefined) throw new InstarError('AccessDenied', `A rollback could not restore the data: ${flaw}.`)
        return { path, stats, mark: `d${mode} ${uid} ${gid} ${[...extendedAttributesOf(this.#source(path))].join()}` }
      }
      if (!stats.isFile() && !isWhiteout(stats)) return undefined
      const isRecent = isLive === true && Math.abs(Date.now() - ctimeMs) < recentMs
      const inode = `${dev} ${ino} ${size} ${ctimeMs}`
      const first = firstNames.get(inode)
      // Larger inode numbers are rounded, so different files could seem to be one.
      if (first === undefined && stats.nlink > 1 && Number.isSafeInteger(ino)) firstNames.set(inode, path)
      const mark = isWhiteout(stats) ? 'w' : hasGoodTimes && !isRecent ? `f${inode}` : unsure
      return { path, stats, mark: first === undefined ? mark : `h${first}` }
    }
    const scanFolder = async (parent: string): Promise<void> =>
      noLinks.on(this.#source(parent), async pinned => {
        const folder = pinned.toString('latin1')
        for (const name of readdirSync(pinned, 'latin1').filter(each => parent !== '' || isOfService(each))) {
          if (found.size % 500 === 499) await this.#rest()
          try {
            const entry = entryOf(`${parent}/${name}`, toBytes(`${folder}/${name}`))
            if (entry !== undefined) found.set(entry.path, entry)
          } catch (error) {
            this.#assertReplaced(error)
          }
        }
      })
    await scanFolder('')
    // The loop also visits the entries that it adds.
    for (const { path, stats } of found.values())
      if (stats.isDirectory()) await scanFolder(path).catch((error: unknown) => this.#assertReplaced(error))
    return found
  }

  /** Brings one entry of the copy up to date. Returns whether it has to be synced. */
  async #update(entry: Entry): Promise<boolean> {
    const { path, stats, mark } = entry
    const target = this.#target(path)
    const isNew = !this.marks.has(path)
    let isWritten = true
    try {
      if (stats.isFile())
        isWritten = await noLinks.on(this.#source(path), source => this.#copyFile(source, entry, isNew))
      else if (stats.isSymbolicLink()) {
        await noLinks.remove(target)
        await noLinks.at(target, name => symlink(toBytes(mark.slice(1)), name))
      } else if (isWhiteout(stats)) await makeWhiteout(target)
      else if (isNew) await noLinks.at(target, name => mkdir(name, 0o700))
    } catch (error) {
      this.#assertReplaced(error)
      await noLinks.remove(target)
      this.marks.delete(path)
      return false
    }
    if (!isWhiteout(stats)) await copyAttributes(this.#source(path), stats, target)
    this.marks.set(path, mark)
    if (isNew && stats.isFile()) this.size.bytes += stats.size
    return isWritten
  }

  /** Makes an entry another name of the file that its mark names. Returns whether its directory has changed. */
  async #link({ path, mark }: Entry): Promise<boolean> {
    const [first, target] = [this.#target(mark.slice(1)), this.#target(path)]
    const [wanted, present] = [first, target].map(each => lstatSync(each, { bigint: true, throwIfNoEntry: false })?.ino)
    // The first name is missing if the running service has just deleted it. The next round notices that change.
    if (wanted === undefined || wanted === present) return false
    await noLinks.remove(target)
    await noLinks.at(first, existing => noLinks.at(target, name => link(existing, name)))
    this.marks.set(path, mark)
    return true
  }

  async #copyFile(source: Buffer, { path, stats, mark }: Entry, isNew: boolean): Promise<boolean> {
    const target = this.#target(path)
    // Flush the file if a later round relies on its mark.
    if (this.#init.isLive === true && !this.#isLast && mark !== unsure) await syncPath(source)
    if (isNew && stats.size <= chunkBytes) {
      await noLinks.at(target, name => copyFile(source, name, constants.COPYFILE_FICLONE | constants.COPYFILE_EXCL))
      return true
    }
    if (!isNew && (lstatSync(target).mode & 0o200) === 0) await noLinks.on(target, file => chmod(file, 0o600))
    if (stats.size > chunkBytes && (await noLinks.at(target, name => isCloned(source, name)))) return true
    if (isNew) await noLinks.create(target)
    return (await noLinks.on(target, file => this.#writeDifferences(source, file, stats.size))) || isNew
  }

  /** Writes only the blocks that differ. That leaves little to sync for a large database, and keeps the holes of a sparse file. */
  async #writeDifferences(source: Buffer, target: Buffer, size: number): Promise<boolean> {
    const length = Math.min(size, chunkBytes)
    const [wanted, present] = [Buffer.allocUnsafe(length), Buffer.allocUnsafe(length)]
    return closing(await open(source, 'r'), async from =>
      closing(await open(target, 'r+'), async to => {
        let isWritten = statSync(target).size !== size
        if (isWritten) await to.truncate(size)
        for (let at = 0; at < size;) {
          if (at > 0) await this.#rest()
          const reads = await Promise.all([from.read(wanted, 0, length, at), to.read(present, 0, length, at)])
          const count = Math.min(...reads.map(each => each.bytesRead))
          if (count === 0) break
          for (let start = 0; start < count;) {
            const end = Math.min(count, start + blockBytes)
            const isSame = wanted.compare(present, start, end, start, end) === 0
            isWritten ||= !isSame
            start = isSame ? end : start + (await to.write(wanted, start, end - start, at + start)).bytesWritten
          }
          at += count
        }
        return isWritten
      })
    )
  }

  /** Rethrows an error, unless the running service has just deleted or replaced the entry. The next round notices that change. */
  #assertReplaced(error: unknown): void {
    if (this.#isLast || !['ENOENT', 'ENOTDIR', 'EISDIR', 'EINVAL', 'ELOOP'].includes(errorCodeOf(error))) throw error
  }

  async #each<T>(items: readonly T[], atOnce: number, work: (item: T) => Promise<void>): Promise<void> {
    for (let at = 0; at < items.length; at += atOnce) {
      const running = items.slice(at, at + atOnce).map(work)
      // Let all writes end before an error is thrown, because the caller then deletes the copy.
      await Promise.allSettled(running)
      await Promise.all(running)
      await this.#rest()
    }
  }

  async #rest(): Promise<void> {
    const { rest, signal, onProgress } = this.#init
    onProgress?.(this.size.bytes)
    const tookMs = performance.now() - this.#restedAt
    this.#busyMs += tookMs
    await (this.#isLast || rest === undefined ? nextTurn() : rest(tookMs))
    signal.throwIfAborted()
    this.#restedAt = performance.now()
  }

  #source(path: string): Buffer {
    return toBytes(this.#from + path)
  }

  #target(path: string): Buffer {
    return toBytes(path === '/' ? this.#to : this.#to + path)
  }
}

function isHardLink({ mark }: Entry): boolean {
  return mark.startsWith('h')
}

/** Clones a file if the file system has reflinks. A failed clone deletes its target, so the clone gets another name first. */
async function isCloned(source: Buffer, target: Buffer): Promise<boolean> {
  const clone = toBytes(`${dirname(target.toString('latin1'))}/.clone${randomBytes(8).toString('hex')}`)
  try {
    await copyFile(source, clone, constants.COPYFILE_FICLONE_FORCE | constants.COPYFILE_EXCL)
  } catch {
    // Most file systems cannot clone files. Any other problem shows when the file is read.
    return false
  }
  await rename(clone, target)
  return true
}

function toBytes(path: string): Buffer {
  return Buffer.from(path, 'latin1')
}
