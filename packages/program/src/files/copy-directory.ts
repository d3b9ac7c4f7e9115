// Copies a directory in rounds, so that its service can keep running until the last round. Each round copies only what has changed.
// scan-directory.ts finds those changes, and explains the form of the paths.
//
// The service can replace any entry with a symbolic link at any time. To prevent symlink attacks, all access goes through `symlinkSafeFs`.

import { randomBytes } from 'node:crypto'
import { linkSync, lstatSync } from 'node:fs'
import { chmod, link, mkdir, symlink } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { errorCodeOf } from '@instar/formats'
import { computeDiskReserveBytes, fileHelper, symlinkSafeFs, trySyncFileSystem, type FileHelper } from '@instar/disk'
import { copyFileAttributes, copyFolderPermissions } from './attributes.js'
import { assertDiskSpaceForCopy, copyFileContents, largeFileBytes } from './copy-file.js'
import { isWhiteout, makeWhiteout } from './roots.js'
import {
  alwaysChangedMark,
  DirectoryScan,
  isEntryReplacedError,
  latin1PathToBuffer,
  toLatin1Path,
  type OpenInodeLookup,
  type ScannedEntry
} from './scan-directory.js'
import { computeFileFingerprint, type SnapshotBase } from './snapshot-base.js'
import type { CompareThreadPool } from './write-differences.js'

export interface DirectoryCopyInit {
  readonly from: string
  /** The top-level names to skip. Default: the names that Instar reserves in an operator's folder. */
  readonly reserved?: readonly string[]
  /** The destination, which must be an empty directory. */
  readonly to: string
  readonly signal: AbortSignal
  /** Whether a service can change the files between the first and the last round. */
  readonly isLive?: boolean
  /** Whether the service is suspended. The copy then makes a single, quick round. */
  readonly isSuspended?: boolean
  /** Makes a round fail with DiskFull before it uses up the free space that the running service needs. */
  readonly leavesRoom?: boolean
  /** Whether to flush to the disk repeatedly during a long round. One large sync at the end of the round would stall the writes of the service. */
  readonly flushesEarly?: boolean
  /** For a snapshot: the earlier snapshot, with which it shares unchanged files through hard links. */
  readonly base?: SnapshotBase | undefined
  /** A second base snapshot. It is used only if the disk has no space for the files that `base` cannot share. */
  readonly fallbackBase?: SnapshotBase | undefined
  /** Whether each round ends by syncing the copy to the disk, including the unsynced writes of earlier rounds. */
  readonly isDurable?: boolean
  /**
   * Lists the files that the service has open. If this function is absent, each round compares the contents of all files that have changed
   * in the last few seconds.
   */
  readonly openFiles?: OpenInodeLookup | undefined
  readonly threads?: CompareThreadPool | undefined
  /** Receives the size of the copy after each part of the work. */
  readonly onProgress?: ((bytes: number) => void) | undefined
}

/** The size of a copy, and the duration of its last round. */
export interface DirectoryCopyResult {
  readonly files: number
  readonly bytes: number
  readonly lastRoundMs: number
}

const roundsMax = 8
const quickRoundMs = 10
const fileConcurrency = 8
const linkConcurrency = 32
const singleSyncsMax = 2000
const flushEveryMs = 200
/**
 * Frees a copy's memory in the helper process once this object is garbage-collected. Errors are ignored, because they mean that the helper
 * has exited.
 */
const helperCopyFinalizer = new FinalizationRegistry(
  id => void fileHelper?.call('forgetCopy', id).catch(() => undefined)
)

/** Copies a directory in rounds, with its contents, hard links and attributes. Sockets and pipes are left out, because they hold no data. */
export class DirectoryCopy {
  /** The fingerprints of the copied files, by their paths. */
  readonly fingerprints = new Map<string, number>()
  #bytes = 0
  /** The number of writes so far. After a round without writes, the copy needs no further round to catch up. */
  #writes = 0
  #init: DirectoryCopyInit
  /** The mark that each copied path had before it was read. A different mark means that the path has changed. */
  readonly #marks = new Map<string, string>()
  /** The inode of each file that is hard-linked to the base snapshot, by path. */
  readonly #shared = new Map<string, number>()
  readonly #sharedInodes = new Set<number>()
  readonly #unsynced = new Set<string>()
  readonly #scan: DirectoryScan
  readonly #from: string
  readonly #to: string
  readonly #helper = fileHelper
  #idInHelper: string | undefined
  #locked: readonly ScannedEntry[] = []
  /** Whether all early flushes have succeeded. Linux reports a write error to only one flush, so the result must be remembered. */
  #flushed = Promise.resolve(true)
  #flushAtMs = Infinity
  #isLast = false
  #lacksSpace = false

  constructor(init: DirectoryCopyInit) {
    this.#init = init
    this.#from = toLatin1Path(resolve(init.from))
    this.#to = toLatin1Path(resolve(init.to))
    this.#scan = new DirectoryScan({
      from: this.#from,
      reserved: init.reserved,
      isLive: init.isLive === true,
      openFiles: async () => this.#init.openFiles?.(),
      rest: () => this.#yieldToEventLoop(),
      onError: error => this.#assertReplaced(error)
    })
  }

  /**
   * Copies the directory in rounds while the service runs, until the rounds stop getting shorter. `finish` should then take about as long
   * as the last of these rounds.
   */
  async catchUp(changes?: Partial<DirectoryCopyInit>): Promise<DirectoryCopyResult> {
    this.#init = { ...this.#init, ...changes }
    if (this.#helper) return this.#continueIn(this.#helper, 'catchUp')
    const rounds = this.#init.isLive === true && this.#init.isSuspended !== true ? roundsMax : 1
    for (let round = 1, beforeMs = Infinity; ; round++) {
      const { isQuiet, ...done } = await this.#round()
      if (round === rounds || isQuiet || done.lastRoundMs < quickRoundMs || done.lastRoundMs > 0.7 * beforeMs)
        return done
      beforeMs = done.lastRoundMs
    }
  }

  /** Runs the last round. No process may change the files meanwhile. */
  async finish(changes?: Partial<DirectoryCopyInit>): Promise<DirectoryCopyResult> {
    this.#init = { ...this.#init, ...changes }
    if (this.#helper) return this.#continueIn(this.#helper, 'finish')
    this.#isLast = true
    await copyFolderPermissions(this.#init.from, this.#init.to, 'source')
    return this.#round()
  }

  #continueIn(helper: FileHelper, step: 'catchUp' | 'finish'): Promise<DirectoryCopyResult> {
    const isFirst = this.#idInHelper === undefined
    if (isFirst) helperCopyFinalizer.register(this, (this.#idInHelper = randomBytes(8).toString('hex')))
    return helper.call('continueCopy', this.#idInHelper, this.#init, step, isFirst)
  }

  async #round() {
    const [begun, writesBefore] = [performance.now(), this.#writes]
    const found = await this.#scan.next(this.#isLast)
    await this.#setLockedModes(0o700)
    const gone: string[] = []
    this.#marks.forEach((mark, path) => found.get(path)?.mark[0] === mark[0] || gone.push(path))
    for (const path of gone) this.#dropEntry(path)
    const { changed, hardLinks, locked, size } = this.#classifyEntries(found.values())
    const update = (entry: ScannedEntry): Promise<void> => this.#update(entry)
    const { inPlace = [], folders = [], others = [] } = Object.groupBy(changed, each => this.#batchOf(each))
    // Delete and update concurrently. For example, a database deletes its log when it stops. The disk can then free the log's blocks while
    // the database file is compared.
    await awaitAllBeforeThrowing([this.#remove(gone.reverse()), this.#runInBatches(inPlace, 1, update)])
    await this.#runInBatches(folders, 1, update)
    const copied = await this.#fitOnDisk(await this.#linkToBase(others, this.#init.base))
    const { small = [], large = [] } = Object.groupBy(copied, each =>
      each.stats.size > largeFileBytes ? 'large' : 'small'
    )
    const { flushesEarly, isSuspended } = this.#init
    if (flushesEarly && !isSuspended && !this.#isLast) this.#flushAtMs = performance.now() + flushEveryMs
    await this.#runInBatches(large, 1, update)
    await this.#runInBatches(small, fileConcurrency, update)
    await this.#flushed
    this.#flushAtMs = Infinity
    await this.#runInBatches(hardLinks, fileConcurrency, entry => this.#link(entry))
    this.#locked = this.#isLast || this.#init.isSuspended === true ? locked : []
    await this.#setLockedModes(0)
    const isQuiet = this.#writes === writesBefore && (this.#init.isDurable !== true || this.#unsynced.size === 0)
    if (this.#init.isDurable === true) await this.#sync()
    this.#bytes = size.bytes
    await this.#yieldToEventLoop()
    return { ...size, isQuiet, lastRoundMs: performance.now() - begun }
  }

  async #setLockedModes(added: number): Promise<void> {
    for (const { path, stats } of this.#locked)
      await symlinkSafeFs.on(this.#target(path), folder => chmod(folder, (stats.mode & 0o7777) | added))
  }

  /**
   * Returns the entries that must be copied. If they do not fit on the disk, it first hard-links the unchanged files to the snapshot
   * `fallbackBase`.
   * @throws InstarError DiskFull
   */
  async #fitOnDisk(entries: readonly ScannedEntry[]): Promise<readonly ScannedEntry[]> {
    const { from, to, leavesRoom, fallbackBase } = this.#init
    const rest = this.#lacksSpace ? await this.#linkToBase(entries, fallbackBase) : entries
    const added = rest.filter(each => !this.#isUnsharedEntry(each.path))
    try {
      if (leavesRoom === true && !this.#isLast)
        await assertDiskSpaceForCopy(added, from, to, await computeDiskReserveBytes(to))
      return rest
    } catch (thrown) {
      if (this.#lacksSpace || errorCodeOf(thrown) !== 'DiskFull') throw thrown
      this.#lacksSpace = true
      return this.#fitOnDisk(rest)
    }
  }

  async #sync(): Promise<void> {
    const paths = [...this.#unsynced].filter(path => path === '/' || /^[df]/.test(this.#marks.get(path) ?? ''))
    // Never sync the whole file system in the last round, because paused callers would then wait for the writes of other programs.
    const isWhole = !this.#isLast && paths.length > singleSyncsMax && (await this.#flushed)
    if (!isWhole || !(await trySyncFileSystem(this.#init.to)))
      await this.#runInBatches(paths, fileConcurrency, path => symlinkSafeFs.sync(this.#target(path)))
    this.#unsynced.clear()
  }

  /** Hard-links each file that equals its counterpart in the base snapshot, instead of copying it. Returns the other entries. */
  async #linkToBase(
    entries: readonly ScannedEntry[],
    base: SnapshotBase | undefined
  ): Promise<readonly ScannedEntry[]> {
    if (base === undefined) return entries
    // Do not hard-link large open files to the base snapshot. A database may write to its file when it stops. The linked file would then
    // need a complete copy while callers wait.
    const isBusy = ({ stats }: ScannedEntry): boolean =>
      stats.size > largeFileBytes && this.#scan.open?.has(stats.ino) === true
    const wanted = entries.filter(each => each.stats.isFile() && !this.#isUnsharedEntry(each.path) && !isBusy(each))
    const rest = new Set(entries)
    for (const [folder, files] of Map.groupBy(wanted, ({ path }) => path.slice(0, path.lastIndexOf('/')))) {
      const shareAll = (from: string, to: string) =>
        this.#runInBatches(files, linkConcurrency, async entry => {
          const name = entry.path.slice(folder.length)
          if (await this.#maybeLinkFile(entry, base, latin1PathToBuffer(from + name), latin1PathToBuffer(to + name)))
            rest.delete(entry)
        })
      try {
        await symlinkSafeFs.on(latin1PathToBuffer(base.path + folder), from =>
          symlinkSafeFs.on(this.#target(folder), to => shareAll(from.toString('latin1'), to.toString('latin1')))
        )
      } catch {
        // The base snapshot lacks this folder, or the file system has no hard links. The files are then copied instead, which reports any
        // other problem.
        this.#init.signal.throwIfAborted()
      }
    }
    return [...rest]
  }

  async #maybeLinkFile(entry: ScannedEntry, base: SnapshotBase, existing: Buffer, target: Buffer): Promise<boolean> {
    const [{ path, stats }, kept] = [entry, lstatSync(existing, { throwIfNoEntry: false })]
    const [fingerprint, isNew] = [computeFileFingerprint(entry), !this.#shared.has(path)]
    if (kept === undefined || (isNew && base.isSetAside(entry, kept))) return false
    if (!base.isEqualByFingerprint(fingerprint, stats, kept)) {
      if (stats.size !== kept.size || (isNew && base.hasUnknownHardLinks(entry, kept))) return false
      await this.#flush(entry)
      if (!(await base.equals(entry, this.#source(path), kept, () => this.#yieldToEventLoop()))) return false
      if (isNew) this.#unsynced.add(path)
    }
    // Two separate source files must never become hard links to the same inode in the copy.
    if (isNew ? this.#sharedInodes.has(kept.ino) : this.#shared.get(path) !== kept.ino) return false
    if (isNew) linkSync(existing, target)
    if (isNew) this.#writes++
    this.#shared.set(path, kept.ino)
    this.#sharedInodes.add(kept.ino)
    this.#recordEntry(entry, fingerprint)
    return true
  }

  /** Finds the entries that need work, in one pass. `locked` lists the directories whose owner lacks the read, write or execute permission. */
  #classifyEntries(entries: Iterable<ScannedEntry>) {
    const [changed, hardLinks, locked]: [ScannedEntry[], ScannedEntry[], ScannedEntry[]] = [[], [], []]
    const size = { files: 0, bytes: 0 }
    for (const entry of entries) {
      const { path, stats, mark } = entry
      if (mark[0] === 'h') {
        hardLinks.push(entry)
        continue
      }
      if (mark === alwaysChangedMark || mark !== this.#marks.get(path)) changed.push(entry)
      if (mark[0] !== 'd') {
        size.files++
        size.bytes += Math.min(stats.size, stats.blocks * 512)
      } else if ((stats.mode & 0o700) !== 0o700) locked.push(entry)
    }
    return { changed, hardLinks, locked, size }
  }

  /**
   * Assigns an entry to a batch. Directories have their own batch, so that they are created before their contents. A large file that the
   * copy already has is updated in place, so its batch can run before the directories.
   */
  #batchOf({ path, stats }: ScannedEntry): 'inPlace' | 'folders' | 'others' {
    if (stats.isDirectory()) return 'folders'
    return stats.size > largeFileBytes && this.#isUnsharedEntry(path) ? 'inPlace' : 'others'
  }

  /** Whether the copy has this entry and may change it, because it is not shared with the base snapshot. */
  #isUnsharedEntry(path: string): boolean {
    return this.#marks.has(path) && !this.#shared.has(path)
  }

  #recordEntry(entry: ScannedEntry, fingerprint?: number): void {
    const { path, stats, mark, isFinal } = entry
    if (!this.#marks.has(path)) this.#unsynced.add(dirname(path))
    if (!this.#marks.has(path) && stats.isFile()) this.#bytes += stats.size
    this.#marks.set(path, mark)
    if (isFinal === true && stats.isFile()) this.fingerprints.set(path, fingerprint ?? computeFileFingerprint(entry))
    else this.fingerprints.delete(path)
  }

  #dropEntry(path: string): void {
    for (const each of [this.#marks, this.#shared, this.fingerprints]) each.delete(path)
    this.#unsynced.add(dirname(path))
  }

  async #remove(paths: readonly string[]): Promise<void> {
    for (const path of paths) await symlinkSafeFs.remove(this.#target(path))
  }

  /** Brings one entry of the copy up to date. */
  async #update(entry: ScannedEntry): Promise<void> {
    const { path, stats, mark } = entry
    const target = this.#target(path)
    // Never change a shared file in place, because the base snapshot would change too.
    if (this.#shared.has(path)) await symlinkSafeFs.remove(target).then(() => this.#dropEntry(path))
    const isNew = !this.#marks.has(path)
    let isWritten = true
    try {
      if (stats.isFile()) isWritten = await this.#copyFile(entry, isNew)
      else if (stats.isSymbolicLink()) {
        await symlinkSafeFs.remove(target)
        await symlinkSafeFs.at(target, name => symlink(latin1PathToBuffer(mark.slice(mark.indexOf(' ') + 1)), name))
      } else if (isWhiteout(stats)) await makeWhiteout(target)
      else if (isNew) await symlinkSafeFs.at(target, name => mkdir(name, 0o700))
    } catch (error) {
      this.#assertReplaced(error)
      this.#dropEntry(path)
      return symlinkSafeFs.remove(target)
    }
    if (!isWhiteout(stats)) await copyFileAttributes(this.#source(path), stats, target)
    this.#recordEntry(entry)
    if (isWritten) this.#writes++
    if (isWritten && (stats.isFile() || stats.isDirectory())) this.#unsynced.add(path)
    // A small file is overwritten in place, so its directory does not change.
    if (isWritten && (!stats.isFile() || stats.size > largeFileBytes)) this.#unsynced.add(dirname(path))
  }

  /** Creates a hard link in the copy. The entry's `mark` contains the path of the file to link to. */
  async #link({ path, mark }: ScannedEntry): Promise<void> {
    const [first, target] = [this.#target(mark.slice(1)), this.#target(path)]
    const [wanted, present] = [first, target].map(each => lstatSync(each, { bigint: true, throwIfNoEntry: false })?.ino)
    // The link's target is missing if the running service has just deleted it. The next round notices that change.
    if (wanted === undefined || wanted === present) return
    await symlinkSafeFs.remove(target)
    await symlinkSafeFs.at(first, existing => symlinkSafeFs.at(target, name => link(existing, name)))
    this.#marks.set(path, mark)
    this.#unsynced.add(dirname(path))
  }

  async #copyFile(entry: ScannedEntry, isNew: boolean): Promise<boolean> {
    const { isDurable = false, isSuspended = false, threads } = this.#init
    const isUrgent = (this.#isLast || isSuspended) && this.#scan.hasGoodTimes
    const how = { isNew, isUrgent, isDurable, threads, rest: () => this.#yieldToEventLoop() }
    await this.#flush(entry)
    return symlinkSafeFs.on(this.#source(entry.path), file =>
      copyFileContents(file, entry.stats, this.#target(entry.path), how)
    )
  }

  /**
   * Flushes a source file that the service may have open, if a later round will rely on the file's mark to detect changes. After a flush,
   * the next `mmap` write updates the change time again.
   */
  async #flush({ path, mark, mayBeOpen }: ScannedEntry): Promise<void> {
    if (mayBeOpen === true && mark !== alwaysChangedMark && !this.#isLast) await symlinkSafeFs.sync(this.#source(path))
  }

  /** Rethrows an error, unless the running service has just deleted or replaced the entry. The next round notices that change. */
  #assertReplaced(error: unknown): void {
    if (this.#isLast || !isEntryReplacedError(error)) throw error
  }

  async #runInBatches<T>(items: readonly T[], atOnce: number, work: (item: T) => Promise<void>): Promise<void> {
    for (let at = 0; at < items.length; at += atOnce) {
      await awaitAllBeforeThrowing(items.slice(at, at + atOnce).map(work))
      await this.#yieldToEventLoop()
    }
  }

  async #yieldToEventLoop(): Promise<void> {
    const { signal, onProgress } = this.#init
    onProgress?.(this.#bytes)
    if (performance.now() > this.#flushAtMs) this.#flushed = this.#flushDisk(this.#flushed)
    await nextTurn()
    signal.throwIfAborted()
  }

  async #flushDisk(earlier: Promise<boolean>): Promise<boolean> {
    this.#flushAtMs = Infinity
    const isFlushed = await trySyncFileSystem(this.#init.to)
    this.#flushAtMs = performance.now() + flushEveryMs
    return isFlushed && earlier
  }

  #source(path: string): Buffer {
    return latin1PathToBuffer(this.#from + path)
  }

  #target(path: string): Buffer {
    return latin1PathToBuffer(path === '/' ? this.#to : this.#to + path)
  }
}

/** Waits for all writes before it throws the first error, because the caller then deletes the copy. */
async function awaitAllBeforeThrowing(running: ReadonlyArray<Promise<void>>): Promise<void> {
  await Promise.allSettled(running)
  await Promise.all(running)
}
