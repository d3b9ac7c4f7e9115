// Scans a directory repeatedly while its service runs, and gives each entry a *mark* that changes whenever the entry does.
//
// An entry counts as unchanged if its inode, size and change time (ctime) are the same. No process can set the change time. Four things can
// still hide a write, and each has a defence:
// - Linux updates the time only at the first write to a page of an `mmap`. So the copy flushes an open file before reading it. The flush
//   makes the next write a first write again.
// - That works only on some file systems. On all others, every file is `unsure`.
// - The time is coarse. So an entry that has only just changed is `unsure`.
// - A long write sets the time only at its start. So a recently changed file is `unsure`, unless the service has closed it.
//
// The service can replace any entry by a link at any time. So a scan reads everything through `noLinks`.
//
// Paths are strings with one character per byte here, because file names need not be valid UTF-8.

import { lstatSync, readdirSync, readlinkSync, statSync, type Stats } from 'node:fs'
import { statfs } from 'node:fs/promises'
import { errorCodeOf, InstarError } from '@instar/core'
import { noLinks } from '@instar/disk'
import { extendedAttributesOf, whyNotRestorable } from './attributes.js'
import { reservedNames } from './directories.js'
import { isWhiteout } from './roots.js'

/** Returns the inode numbers of all files that the service has open or mapped for writing, or undefined if they are unknown. */
export type OpenFiles = () => Promise<ReadonlySet<number> | undefined>

/** One entry of a scanned directory, with its metadata from before its contents were read. */
export interface Entry {
  /** The path relative to the scanned directory, with a leading slash. */
  readonly path: string
  readonly stats: Stats
  /**
   * A summary of the metadata that changes whenever the entry does. Its first letter is the kind: directory, file, link, whiteout, hard
   * link, or `x` for any other.
   */
  readonly mark: string
  /** False if the service certainly did not have the file open for writing. */
  readonly mayBeOpen?: boolean
  /** Whether every later change will give the file a different mark, even after the service has restarted. */
  readonly isFinal?: boolean
}

interface Scanned extends Entry {
  /** The absolute path. It is set only if the next scan may reuse this entry while its `stats` are unchanged. */
  readonly source: string | Buffer | undefined
  /** The paths of a directory's entries. */
  children?: readonly string[]
}

interface ScanInit {
  readonly from: string
  /** The top-level names to skip. Default: the names that Instar reserves in an operator's folder. */
  readonly reserved?: readonly string[] | undefined
  readonly isLive: boolean
  readonly openFiles: OpenFiles | undefined
  /** Selects the folders to enter. If it is set, the scan gives the kind `x` to sockets, pipes, and the folders that it cannot or need not enter. */
  readonly enters?: (path: string) => boolean
  /** Runs after each part of the work. */
  readonly rest: () => Promise<void>
  /** Receives the error of one entry. If it does not throw, the scan continues without that entry. */
  readonly onError: (error: unknown) => void
}

/** The working state of one scan. */
interface Round {
  readonly isLast: boolean
  readonly begunMs: number
  readonly hasGoodTimes: boolean
  readonly open: ReadonlySet<number> | undefined
  readonly root: Stats
  readonly found: Map<string, Scanned>
  /** For each file with several hard links, the first path at which the scan found it. */
  readonly firstNames: Map<string, string>
}

/** The mark of a file whose changes the scan may miss, so that it must always be treated as changed. */
export const unsure = 'f'
/** The clock of file times ticks every 10 ms at the slowest, but a busy virtual machine can miss some ticks. */
const coarseMs = 100
const recentMs = 10_000
/** The magic numbers of ext4, XFS and Btrfs. */
const tracksMappedWrites = new Set([0xef53, 0x58465342, 0x9123683e])
const entriesPerRest = 500

/**
 * Scans a directory for changes. Calls are paused during the last scan, so speed matters. The scan makes only one system call for an
 * unchanged entry, and uses the much faster synchronous calls.
 */
export class DirectoryScan {
  readonly #init: ScanInit
  #last = new Map<string, Scanned>()
  #steps = 0
  /** Whether the last scan was on a local file system whose timestamps reflect all changes. */
  hasGoodTimes = false
  /** The files that were open for writing at the last scan, if they are known. */
  open: ReadonlySet<number> | undefined

  constructor(init: ScanInit) {
    this.#init = init
  }

  /** Lists all entries, parents first. @param isLast whether no process can change the files any more */
  async next(isLast: boolean): Promise<ReadonlyMap<string, Entry>> {
    const { from, openFiles, onError } = this.#init
    const hasGoodTimes = tracksMappedWrites.has((await statfs(toBytes(from))).type)
    this.hasGoodTimes = hasGoodTimes
    // Take the time before listing the open files. A write that began earlier has then either ended, or its file is in that list.
    const begunMs = Date.now()
    const open = (this.open = isLast ? undefined : await openFiles?.())
    const root = statSync(toBytes(from))
    const round: Round = { isLast, begunMs, hasGoodTimes, open, root, found: new Map(), firstNames: new Map() }
    await this.#scanFolder(round, { path: '', stats: root, mark: '', source: undefined })
    // The loop also visits the entries that it adds.
    for (const entry of round.found.values())
      if (entry.mark[0] === 'd') await this.#scanFolder(round, entry).catch(onError)
    return (this.#last = round.found)
  }

  async #scanFolder(round: Round, folder: Scanned): Promise<void> {
    const { from, rest, onError } = this.#init
    const paths = folder.children ?? this.#list(folder)
    const entries: Array<Scanned | undefined> = []
    for (const path of paths) {
      if (++this.#steps % entriesPerRest === 0) await rest()
      entries.push(ifUnchanged(this.#last.get(path)))
    }
    if (entries.includes(undefined))
      await noLinks.on(toBytes(from + folder.path), async pinned => {
        const prefix = pinned.toString('latin1')
        for (const [i, path] of paths.entries()) {
          if (entries[i] !== undefined) continue
          if (++this.#steps % entriesPerRest === 0) await rest()
          try {
            entries[i] = this.#describe(round, path, toBytes(prefix + path.slice(folder.path.length)))
          } catch (error) {
            onError(error)
          }
        }
      })
    for (const entry of entries) if (entry !== undefined) round.found.set(entry.path, entry)
  }

  #list(folder: Scanned): readonly string[] {
    const { reserved = reservedNames } = this.#init
    return noLinks.on(toBytes(this.#init.from + folder.path), pinned => {
      const names = readdirSync(pinned, 'latin1').filter(each => folder.path !== '' || !reserved.includes(each))
      const paths = names.map(name => `${folder.path}/${name}`)
      if (isSame(statSync(pinned), folder.stats)) folder.children = paths
      return paths
    })
  }

  /** Reads the metadata of one entry, and computes its mark. Returns undefined for a socket or a pipe. */
  #describe(round: Round, path: string, pinned: Buffer): Scanned | undefined {
    const { from, isLive, enters } = this.#init
    const stats = lstatSync(pinned)
    const { dev, ino, size, ctimeMs, mode, uid, gid, nlink } = stats
    const isSure = round.hasGoodTimes && (round.isLast || isSettled(stats, round))
    const entry = (mark: string, isLasting = isSure): Scanned => ({
      path,
      stats,
      mark,
      mayBeOpen: isLive && !round.isLast && round.open?.has(ino) !== false,
      isFinal: isSure && round.begunMs - ctimeMs >= (ctimeMs % 1000 === 0 ? recentMs : coarseMs),
      source: isLasting ? toArgument(from + path) : undefined
    })
    if (stats.isSymbolicLink()) return entry(`l${uid}:${gid} ${readlinkSync(pinned, 'latin1')}`)
    if (stats.isDirectory()) {
      const flaw = isLive || enters ? whyNotRestorable(toBytes(from + path), stats, round.root) : undefined
      const isShut = flaw !== undefined || ((mode & 0o100) === 0 && process.geteuid?.() !== 0)
      if (enters && dev === round.root.dev && (isShut || !enters(path))) return entry('x')
      if (flaw !== undefined) throw new InstarError('AccessDenied', `A rollback could not restore the data: ${flaw}.`)
      return entry(`d${mode} ${uid} ${gid} ${[...extendedAttributesOf(toBytes(from + path))].join()}`)
    }
    if (!stats.isFile() && !isWhiteout(stats)) return enters && entry('x')
    const inode = `${dev} ${ino} ${size} ${ctimeMs}`
    const first = round.firstNames.get(inode)
    if (first !== undefined) return entry(`h${first}`, false)
    // Skip inode numbers above 2^53. JavaScript rounds them, so different files could look like the same file.
    if (nlink > 1 && Number.isSafeInteger(ino)) round.firstNames.set(inode, path)
    return entry(isWhiteout(stats) ? 'w' : isSure || !isLive ? `f${inode}` : unsure, isSure && nlink === 1)
  }
}

/** Lists all entries below a folder, including those with reserved names. By default, it rejects if it cannot read an entry. */
export function scanOnce(
  folder: string,
  rest: ScanInit['rest'],
  options?: Partial<Pick<ScanInit, 'reserved' | 'onError'>>
): Promise<ReadonlyMap<string, Entry>> {
  const onError = (error: unknown): never => {
    throw error
  }
  const init = { from: fromText(folder), isLive: false, openFiles: undefined, reserved: [], rest, onError }
  return new DirectoryScan({ ...init, ...options }).next(true)
}

/** Converts a path with one character per byte to a buffer for the file system. */
export function toBytes(path: string): Buffer {
  return Buffer.from(path, 'latin1')
}

/** Converts an ordinary path to a string with one character per byte of its UTF-8 encoding. */
export function fromText(path: string): string {
  return Buffer.from(path).toString('latin1')
}

/** Whether an error can mean that the running service has just deleted or replaced an entry. */
export function isReplaced(error: unknown): boolean {
  return ['ENOENT', 'ENOTDIR', 'EISDIR', 'EINVAL', 'ELOOP'].includes(errorCodeOf(error))
}

/** Returns an ASCII path as a string, which takes less memory. Any other path must be a buffer, because Node would encode a string as UTF-8. */
function toArgument(path: string): string | Buffer {
  return /[\x80-\xff]/.test(path) ? toBytes(path) : path
}

/** Whether every further change of an entry is certain to give it a different change time (ctime). */
function isSettled(stats: Stats, { begunMs, open }: Round): boolean {
  const ageMs = begunMs - stats.ctimeMs
  if (ageMs >= recentMs || stats.ctimeMs - Date.now() >= recentMs) return true
  // With small inodes, ext4 stores only whole seconds.
  if (ageMs < coarseMs || stats.ctimeMs % 1000 === 0) return false
  return !stats.isFile() || open?.has(stats.ino) === false
}

/**
 * Returns the entry of the last scan if its metadata is unchanged. The check may follow a symbolic link in a parent folder. That is
 * harmless, because it can only confirm what an earlier scan has found.
 */
function ifUnchanged(entry: Scanned | undefined): Scanned | undefined {
  try {
    return entry?.source !== undefined && isSame(lstatSync(entry.source), entry.stats) ? entry : undefined
  } catch {
    // Treat the entry as changed. The scan then reads it again, and reports the error.
    return undefined
  }
}

function isSame(a: Stats, b: Stats): boolean {
  return a.ctimeMs === b.ctimeMs && a.ino === b.ino && a.dev === b.dev && a.size === b.size
}
