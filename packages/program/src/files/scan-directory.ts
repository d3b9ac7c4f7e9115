// Scans a directory repeatedly while its service runs, and gives each entry a *mark* that changes whenever the entry does.
//
// An entry counts as unchanged if its inode, size and change time (ctime) are the same. No process can set the change time. Four things can
// still hide a write, and each has a defence:
// - With `mmap`, Linux updates the change time only at the first write to a page. So the copy flushes an open file before reading it. After
//   the flush, the next write updates the change time again.
// - This defence works only on some file systems. On all others, every file has the mark `alwaysChangedMark`, which means that it is always
//   treated as changed.
// - The change time has a coarse resolution. So an entry that has only just changed also has that mark.
// - A long write sets the change time only at its start. So a recently changed file also has that mark, unless the service has closed it.
//
// The service can replace any entry with a symbolic link at any time. To prevent symlink attacks, a scan reads everything through
// `symlinkSafeFs`.
//
// Paths are strings with one character per byte here, because file names need not be valid UTF-8.

import { lstatSync, readdirSync, readlinkSync, statSync, type Stats } from 'node:fs'
import { statfs } from 'node:fs/promises'
import { errorCodeOf, InstarError } from '@instar/formats'
import { symlinkSafeFs } from '@instar/disk'
import { reservedNames } from '@instar/driver/files'
import { describeUnrestorableEntry, loadExtendedAttributes } from './attributes.js'
import { isWhiteout } from './roots.js'

/** Returns the inode numbers of all files that the service has open or mapped for writing, or undefined if they are unknown. */
export type OpenInodeLookup = () => Promise<ReadonlySet<number> | undefined>

/** One entry of a scanned directory, with its metadata from before its contents were read. */
export interface ScannedEntry {
  /** The path relative to the scanned directory, with a leading slash. */
  readonly path: string
  readonly stats: Stats
  /**
   * A summary of the metadata that changes whenever the entry does. Its first letter is the entry's kind: `d` (directory), `f` (file), `l`
   * (symbolic link), `w` (overlay whiteout), `h` (hard link), or `x` (any other).
   */
  readonly mark: string
  /** Whether the service may have had the file open for writing. False only if it certainly did not. */
  readonly mayBeOpen?: boolean
  /** Whether every later change of the file is certain to change its `mark`, even after the service has restarted. */
  readonly isFinal?: boolean
}

interface CachedEntry extends ScannedEntry {
  /** The absolute path of the entry. It is set only if the next scan may reuse this entry after checking that its `stats` are unchanged. */
  readonly source: string | Buffer | undefined
  /** The paths of a directory's entries. */
  children?: readonly string[]
}

interface ScanInit {
  readonly from: string
  /** The top-level names to skip. Default: the names that Instar reserves in an operator's folder. */
  readonly reserved?: readonly string[] | undefined
  readonly isLive: boolean
  readonly openFiles: OpenInodeLookup | undefined
  /**
   * Selects the folders whose contents are scanned. If it is set, the scan reports sockets, pipes, and the folders that it cannot or need
   * not enter as entries of the kind `x` (other).
   */
  readonly enters?: (path: string) => boolean
  /** A callback that runs after each batch of entries, so that the caller can yield to other work. */
  readonly rest: () => Promise<void>
  /** Receives the error of one entry. If it does not throw, the scan continues without that entry. */
  readonly onError: (error: unknown) => void
}

/** The working state of one scan. */
interface ScanRound {
  readonly isLast: boolean
  readonly begunMs: number
  readonly hasGoodTimes: boolean
  readonly open: ReadonlySet<number> | undefined
  readonly root: Stats
  readonly found: Map<string, CachedEntry>
  /** For each file with several hard links, the first path at which the scan found it. */
  readonly firstNames: Map<string, string>
}

/** The mark of a file whose changes the scan may miss. A file with this mark is always treated as changed. */
export const alwaysChangedMark = 'f'
/** The clock of file times ticks every 10 ms at the slowest, but a busy virtual machine can miss some ticks. */
const timestampResolutionMs = 100
const recentMs = 10_000
/** The `statfs` magic numbers of ext4, XFS and Btrfs. On these file systems, the change time also reveals writes through `mmap`. */
const mmapTrackingFileSystems = new Set([0xef53, 0x58465342, 0x9123683e])
const entriesPerBatch = 500

/**
 * Scans a directory for changes. Calls are paused during the last scan, so speed matters. The scan makes only one system call for an
 * unchanged entry, and uses the much faster synchronous calls.
 */
export class DirectoryScan {
  readonly #init: ScanInit
  #last = new Map<string, CachedEntry>()
  #steps = 0
  /** Whether the last scan was on a local file system whose timestamps reflect all changes. */
  hasGoodTimes = false
  /** The files that were open for writing at the last scan, if they are known. */
  open: ReadonlySet<number> | undefined

  constructor(init: ScanInit) {
    this.#init = init
  }

  /** Lists all entries, parents first. @param isLast whether no process can change the files any more */
  async next(isLast: boolean): Promise<ReadonlyMap<string, ScannedEntry>> {
    const { from, openFiles, onError } = this.#init
    const hasGoodTimes = mmapTrackingFileSystems.has((await statfs(latin1PathToBuffer(from))).type)
    this.hasGoodTimes = hasGoodTimes
    // Read the clock before listing the open files. Then any write that began before this time has either ended, or its file is in the list.
    const begunMs = Date.now()
    const open = (this.open = isLast ? undefined : await openFiles?.())
    const root = statSync(latin1PathToBuffer(from))
    const round: ScanRound = { isLast, begunMs, hasGoodTimes, open, root, found: new Map(), firstNames: new Map() }
    await this.#scanFolder(round, { path: '', stats: root, mark: '', source: undefined })
    // `#scanFolder` adds entries to this map, and the loop visits those too.
    for (const entry of round.found.values())
      if (entry.mark[0] === 'd') await this.#scanFolder(round, entry).catch(onError)
    return (this.#last = round.found)
  }

  async #scanFolder(round: ScanRound, folder: CachedEntry): Promise<void> {
    const { from, rest, onError } = this.#init
    const paths = folder.children ?? this.#list(folder)
    const entries: Array<CachedEntry | undefined> = []
    for (const path of paths) {
      if (++this.#steps % entriesPerBatch === 0) await rest()
      entries.push(reuseIfUnchanged(this.#last.get(path)))
    }
    if (entries.includes(undefined))
      await symlinkSafeFs.on(latin1PathToBuffer(from + folder.path), async pinned => {
        const prefix = pinned.toString('latin1')
        for (const [i, path] of paths.entries()) {
          if (entries[i] !== undefined) continue
          if (++this.#steps % entriesPerBatch === 0) await rest()
          try {
            entries[i] = this.#describe(round, path, latin1PathToBuffer(prefix + path.slice(folder.path.length)))
          } catch (error) {
            onError(error)
          }
        }
      })
    for (const entry of entries) if (entry !== undefined) round.found.set(entry.path, entry)
  }

  #list(folder: CachedEntry): readonly string[] {
    const { reserved = reservedNames } = this.#init
    return symlinkSafeFs.on(latin1PathToBuffer(this.#init.from + folder.path), pinned => {
      const names = readdirSync(pinned, 'latin1').filter(each => folder.path !== '' || !reserved.includes(each))
      const paths = names.map(name => `${folder.path}/${name}`)
      if (hasSameStats(statSync(pinned), folder.stats)) folder.children = paths
      return paths
    })
  }

  /** Reads the metadata of one entry, and computes its `mark`, the summary that reveals changes. Returns undefined for a socket or a pipe. */
  #describe(round: ScanRound, path: string, pinned: Buffer): CachedEntry | undefined {
    const { from, isLive, enters } = this.#init
    const stats = lstatSync(pinned)
    const { dev, ino, size, ctimeMs, mode, uid, gid, nlink } = stats
    const isSure = round.hasGoodTimes && (round.isLast || hasReliableChangeTime(stats, round))
    const entry = (mark: string, isLasting = isSure): CachedEntry => ({
      path,
      stats,
      mark,
      mayBeOpen: isLive && !round.isLast && round.open?.has(ino) !== false,
      isFinal: isSure && round.begunMs - ctimeMs >= (ctimeMs % 1000 === 0 ? recentMs : timestampResolutionMs),
      source: isLasting ? toFsPath(from + path) : undefined
    })
    if (stats.isSymbolicLink()) return entry(`l${uid}:${gid} ${readlinkSync(pinned, 'latin1')}`)
    if (stats.isDirectory()) {
      const problem =
        isLive || enters ? describeUnrestorableEntry(latin1PathToBuffer(from + path), stats, round.root) : undefined
      const isShut = problem !== undefined || ((mode & 0o100) === 0 && process.geteuid?.() !== 0)
      if (enters && dev === round.root.dev && (isShut || !enters(path))) return entry('x')
      if (problem !== undefined)
        throw new InstarError('AccessDenied', `A rollback could not restore the data: ${problem}.`)
      return entry(`d${mode} ${uid} ${gid} ${[...loadExtendedAttributes(latin1PathToBuffer(from + path))].join()}`)
    }
    if (!stats.isFile() && !isWhiteout(stats)) return enters && entry('x')
    const inode = `${dev} ${ino} ${size} ${ctimeMs}`
    const first = round.firstNames.get(inode)
    if (first !== undefined) return entry(`h${first}`, false)
    // Skip inode numbers above 2^53. JavaScript rounds them, so different files could look like the same file.
    if (nlink > 1 && Number.isSafeInteger(ino)) round.firstNames.set(inode, path)
    return entry(isWhiteout(stats) ? 'w' : isSure || !isLive ? `f${inode}` : alwaysChangedMark, isSure && nlink === 1)
  }
}

/** Lists all entries below a folder, including those with reserved names. By default, it rejects if it cannot read an entry. */
export function scanDirectoryOnce(
  folder: string,
  rest: ScanInit['rest'],
  options?: Partial<Pick<ScanInit, 'reserved' | 'onError'>>
): Promise<ReadonlyMap<string, ScannedEntry>> {
  const onError = (error: unknown): never => {
    throw error
  }
  const init = { from: toLatin1Path(folder), isLive: false, openFiles: undefined, reserved: [], rest, onError }
  return new DirectoryScan({ ...init, ...options }).next(true)
}

/** Converts a path with one character per byte to a buffer for the file system. */
export function latin1PathToBuffer(path: string): Buffer {
  return Buffer.from(path, 'latin1')
}

/** Converts an ordinary path to a string with one character per byte of its UTF-8 encoding. */
export function toLatin1Path(path: string): string {
  return Buffer.from(path).toString('latin1')
}

/** Whether an error can mean that the running service has just deleted or replaced an entry. */
export function isEntryReplacedError(error: unknown): boolean {
  return ['ENOENT', 'ENOTDIR', 'EISDIR', 'EINVAL', 'ELOOP'].includes(errorCodeOf(error))
}

/** Returns an ASCII path as a string, which takes less memory. Any other path must be a buffer, because Node would encode a string as UTF-8. */
function toFsPath(path: string): string | Buffer {
  return /[\x80-\xff]/.test(path) ? latin1PathToBuffer(path) : path
}

/** Whether every further change of an entry is certain to give it a different change time (ctime). */
function hasReliableChangeTime(stats: Stats, { begunMs, open }: ScanRound): boolean {
  const ageMs = begunMs - stats.ctimeMs
  if (ageMs >= recentMs || stats.ctimeMs - Date.now() >= recentMs) return true
  // If an ext4 file system has small inodes, its timestamps have only whole seconds.
  if (ageMs < timestampResolutionMs || stats.ctimeMs % 1000 === 0) return false
  return !stats.isFile() || open?.has(stats.ino) === false
}

/**
 * Returns the entry of the last scan if its metadata is unchanged. The check may follow a symbolic link in a parent folder. That is
 * harmless, because the check can only confirm what an earlier scan has found.
 */
function reuseIfUnchanged(entry: CachedEntry | undefined): CachedEntry | undefined {
  try {
    return entry?.source !== undefined && hasSameStats(lstatSync(entry.source), entry.stats) ? entry : undefined
  } catch {
    // Treat the entry as changed. The scan then reads it again, and reports the error.
    return undefined
  }
}

function hasSameStats(a: Stats, b: Stats): boolean {
  return a.ctimeMs === b.ctimeMs && a.ino === b.ino && a.dev === b.dev && a.size === b.size
}
