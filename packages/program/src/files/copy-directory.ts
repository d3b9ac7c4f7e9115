// Copies a directory in rounds, so that its service can keep running until the last round. Each round copies only what has changed.
// scan-directory.ts finds those changes, and explains the form of the paths.
//
// The service can replace any entry by a link at any time. So all access goes through `noLinks`.

import { randomBytes } from 'node:crypto'
import { lstatSync } from 'node:fs'
import { chmod, constants, copyFile, link, mkdir, rename, symlink } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { errorCodeOf } from '@instar/core'
import { fileHelper, noLinks, syncPath, type FileHelper } from '@instar/disk'
import { copyAccess, copyAttributes } from './attributes.js'
import { isWhiteout, makeWhiteout } from './roots.js'
import { DirectoryScan, toBytes, unsure, type Entry, type OpenFiles } from './scan-directory.js'
import { writeDifferences, type CompareThreads } from './write-differences.js'

export interface DirectoryCopyInit {
  readonly from: string
  /** An empty directory. */
  readonly to: string
  readonly signal: AbortSignal
  /** Whether a service can change the files between the first and the last round. */
  readonly isLive?: boolean
  /** Whether each round syncs its result to the disk. */
  readonly isDurable?: boolean
  /** Without it, the rounds compare the contents of all files that have changed in the last seconds. */
  readonly openFiles?: OpenFiles | undefined
  readonly threads?: CompareThreads | undefined
  /** Receives the size of the copy after each part of the work. */
  readonly onProgress?: ((bytes: number) => void) | undefined
}

const roundsMax = 8
const briefMs = 10
const filesAtOnce = 8
const chunkBytes = 1024 * 1024
/** Frees the helper's memory of a copy. After a failure, the helper has ended, and has none. */
const unused = new FinalizationRegistry(id => void fileHelper?.call('forgetCopy', id).catch(() => undefined))

/** Copies contents, hard links and attributes. Sockets and pipes are left out, because they hold no data. */
export class DirectoryCopy {
  /** The size of the copy. It grows during the first round. */
  readonly size = { files: 0, bytes: 0 }
  #init: DirectoryCopyInit
  /** The mark that each copied path had before it was read. */
  readonly #marks = new Map<string, string>()
  readonly #scan: DirectoryScan
  readonly #from: string
  readonly #to: string
  readonly #helper = fileHelper
  #idInHelper: string | undefined
  #isLast = false

  constructor(init: DirectoryCopyInit) {
    this.#init = init
    this.#from = Buffer.from(resolve(init.from)).toString('latin1')
    this.#to = Buffer.from(resolve(init.to)).toString('latin1')
    this.#scan = new DirectoryScan({
      from: this.#from,
      isLive: init.isLive === true,
      openFiles: init.openFiles,
      rest: () => this.#rest(),
      onError: error => this.#assertReplaced(error)
    })
  }

  /** Copies while the service runs, until the rounds stop getting shorter. Returns the expected duration of `finish` in milliseconds. */
  async catchUp(): Promise<number> {
    if (this.#helper) return this.#continueIn(this.#helper, 'catchUp')
    let beforeMs = Infinity
    for (let round = 1; ; round++) {
      const tookMs = await this.#round()
      if (this.#init.isLive !== true || round === roundsMax || tookMs < briefMs || tookMs > 0.7 * beforeMs)
        return tookMs
      beforeMs = tookMs
    }
  }

  /** Runs the last round, and returns its duration in milliseconds. No process may change the files meanwhile. */
  async finish(changes?: Pick<DirectoryCopyInit, 'signal' | 'onProgress'>): Promise<number> {
    this.#init = { ...this.#init, ...changes }
    if (this.#helper) return this.#continueIn(this.#helper, 'finish')
    this.#isLast = true
    await copyAccess(this.#init.from, this.#init.to)
    return this.#round()
  }

  async #continueIn(helper: FileHelper, step: 'catchUp' | 'finish'): Promise<number> {
    const isFirst = this.#idInHelper === undefined
    if (isFirst) unused.register(this, (this.#idInHelper = randomBytes(8).toString('hex')))
    const done = await helper.call<{ ms: number; size: object }>(
      'continueCopy',
      this.#idInHelper,
      this.#init,
      step,
      isFirst
    )
    Object.assign(this.size, done.size)
    return done.ms
  }

  async #round(): Promise<number> {
    const begun = performance.now()
    const found = await this.#scan.next(this.#isLast)
    const touched = new Set<string>()
    const gone: string[] = []
    this.#marks.forEach((mark, path) => found.get(path)?.mark[0] === mark[0] || gone.push(path))
    for (const path of gone) {
      this.#marks.delete(path)
      touched.add(dirname(path))
    }
    const { changed, hardLinks, locked, size } = this.#sort(found.values())
    const update = async (entry: Entry): Promise<void> => {
      // A small file is overwritten in place, so its directory does not change.
      const isInPlace = this.#marks.has(entry.path) && entry.stats.isFile() && entry.stats.size <= chunkBytes
      if (!(await this.#update(entry))) return
      if (!isInPlace) touched.add(dirname(entry.path))
      if (entry.stats.isFile() || entry.stats.isDirectory()) touched.add(entry.path)
    }
    const { inPlace = [], alone = [], small = [] } = Object.groupBy(changed, each => this.#turnOf(each))
    // A database deletes its log when it stops. The disk can free those blocks while the database is compared.
    await allEnded([this.#remove(gone.reverse()), this.#each(inPlace, 1, update)])
    await this.#each(alone, 1, update)
    await this.#each(small, filesAtOnce, update)
    await this.#each(hardLinks, filesAtOnce, async entry => {
      if (await this.#link(entry)) touched.add(dirname(entry.path))
    })
    for (const { path, stats } of this.#isLast ? locked : [])
      await noLinks.on(this.#target(path), folder => chmod(folder, stats.mode & 0o7777))
    const unsynced = [...touched].filter(path => path === '/' || this.#marks.has(path))
    if (this.#init.isDurable === true) await this.#each(unsynced, filesAtOnce, path => noLinks.sync(this.#target(path)))
    Object.assign(this.size, size)
    await this.#rest()
    return performance.now() - begun
  }

  /** Finds the entries that need work, in one pass. `locked` has the directories that their owner cannot change. */
  #sort(entries: Iterable<Entry>) {
    const [changed, hardLinks, locked]: [Entry[], Entry[], Entry[]] = [[], [], []]
    const size = { files: 0, bytes: 0 }
    for (const entry of entries) {
      const { path, stats, mark } = entry
      if (mark[0] === 'h') {
        hardLinks.push(entry)
        continue
      }
      if (mark === unsure || mark !== this.#marks.get(path)) changed.push(entry)
      if (mark[0] !== 'd') {
        size.files++
        size.bytes += stats.size
      } else if ((stats.mode & 0o700) !== 0o700) locked.push(entry)
    }
    return { changed, hardLinks, locked, size }
  }

  /** Directories come before their contents, and large files pause between their chunks. A large file that exists needs no new name. */
  #turnOf({ path, stats }: Entry): 'inPlace' | 'alone' | 'small' {
    if (stats.isDirectory()) return 'alone'
    if (stats.size <= chunkBytes) return 'small'
    return this.#marks.has(path) ? 'inPlace' : 'alone'
  }

  async #remove(paths: readonly string[]): Promise<void> {
    for (const path of paths) await noLinks.remove(this.#target(path))
  }

  /** Brings one entry of the copy up to date. Returns whether it has to be synced. */
  async #update(entry: Entry): Promise<boolean> {
    const { path, stats, mark } = entry
    const target = this.#target(path)
    const isNew = !this.#marks.has(path)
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
      this.#marks.delete(path)
      return false
    }
    if (!isWhiteout(stats)) await copyAttributes(this.#source(path), stats, target)
    this.#marks.set(path, mark)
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
    this.#marks.set(path, mark)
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
    const isUrgent = this.#isLast && this.#scan.hasGoodTimes
    const { isDurable = false, threads } = this.#init
    const how = { size: stats.size, isUrgent, isDurable, threads, rest: () => this.#rest() }
    return (await noLinks.on(target, file => writeDifferences({ ...how, source, target: file }))) || isNew
  }

  /** Rethrows an error, unless the running service has just deleted or replaced the entry. The next round notices that change. */
  #assertReplaced(error: unknown): void {
    if (this.#isLast || !['ENOENT', 'ENOTDIR', 'EISDIR', 'EINVAL', 'ELOOP'].includes(errorCodeOf(error))) throw error
  }

  async #each<T>(items: readonly T[], atOnce: number, work: (item: T) => Promise<void>): Promise<void> {
    for (let at = 0; at < items.length; at += atOnce) {
      await allEnded(items.slice(at, at + atOnce).map(work))
      await this.#rest()
    }
  }

  async #rest(): Promise<void> {
    const { signal, onProgress } = this.#init
    onProgress?.(this.size.bytes)
    await nextTurn()
    signal.throwIfAborted()
  }

  #source(path: string): Buffer {
    return toBytes(this.#from + path)
  }

  #target(path: string): Buffer {
    return toBytes(path === '/' ? this.#to : this.#to + path)
  }
}

/** Lets all writes end before it throws an error, because the caller then deletes the copy. */
async function allEnded(running: ReadonlyArray<Promise<void>>): Promise<void> {
  await Promise.allSettled(running)
  await Promise.all(running)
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
