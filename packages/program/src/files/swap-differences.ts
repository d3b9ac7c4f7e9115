// Restores a snapshot that shares hard-linked files with other snapshots. Such files must never enter the data folder. So equal entries
// stay where they are, and only the others are swapped. The snapshot's folder then holds the state that was in the data folder.
//
// 1. A comparison lists the differing paths, and copies the shared files among them. Most of it runs while the service does.
// 2. `gather`: both sides move those entries into a folder at their top. The copies replace the shared files there.
// 3. `place`: the two folders change sides, and their entries move to their paths.
//
// Steps 2 and 3 are phases of the occupant, and can be repeated after a crash. Paths are strings with one character per byte here.

import { randomBytes } from 'node:crypto'
import { closeSync, existsSync, fsync, linkSync, lstatSync, openSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { chmod } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { promisify } from 'node:util'
import { errorCodeOf, invariant } from '@instar/formats'
import { symlinkSafeFs, syncFolderTree } from '@instar/disk'
import { dataFolderOf, snapshotStoreOf } from '@instar/driver/files'
import pLimit from 'p-limit'
import {
  copyFileAttributes,
  copyFolderPermissions,
  loadExtendedAttributes,
  setFolderAttributes,
  type FolderAttributes
} from './attributes.js'
import { DirectoryCopy } from './copy-directory.js'
import { assertDiskSpaceForCopy, copyFileContents } from './copy-file.js'
import {
  createSnapshotDirectory,
  listReservedNames,
  maybeRenameEntry,
  recordMoveComplete,
  setDataFolderOccupant,
  snapshotPathOf,
  type DataFolderOccupant
} from './directories.js'
import {
  DirectoryScan,
  isEntryReplacedError,
  latin1PathToBuffer,
  toLatin1Path,
  type OpenInodeLookup,
  type ScannedEntry
} from './scan-directory.js'
import {
  cacheSnapshotFingerprints,
  computeFileFingerprint,
  largeFolderThresholds,
  markFolderAsRolledBack,
  SnapshotBase
} from './snapshot-base.js'

type Entries = ReadonlyMap<string, ScannedEntry>
/** The data folder is side 1, and the snapshot is side 2. */
type Side = 1 | 2

interface SwapPlan {
  /**
   * The topmost paths that differ. During the swap, each of these entries lies in a temporary subfolder, under its index in this list as
   * its name.
   */
  readonly moved: string[]
  /** The folders that differ only in their attributes. */
  readonly folders: Array<[path: string, forData: FolderAttributes, forSnapshot: FolderAttributes]>
  /**
   * The files that the snapshot shares with other snapshots. Each pair has the file's name in the swap's temporary subfolder, and the name
   * of its private copy.
   */
  readonly copied: Array<[string, number]>
}

/**
 * Reserves disk space for the plan file and the temporary folders of a snapshot swap, so that the swap can run on a full disk. If `bytes`
 * is 0, it releases the reserved space.
 */
export async function reserveDiskSpaceForSwap(directory: string, bytes: number): Promise<void> {
  const path = join(snapshotStoreOf(directory), 'reserve')
  await symlinkSafeFs.remove(path)
  if (bytes > 0) await symlinkSafeFs.create(path, randomBytes(bytes).toString('base64').slice(0, bytes))
}

/** Deletes the file copies that were prepared for a swap. Do not call it while a swap is unfinished. */
export function discardSnapshotSwap(directory: string): Promise<void> {
  return symlinkSafeFs.remove(workFolderOf(directory))
}

/**
 * Restores a snapshot by swapping only the entries that differ from the data folder. Meanwhile, neither the snapshot nor the data folder
 * may be assigned to another state.
 */
export class SnapshotSwap {
  readonly space: string
  readonly #directory: string
  readonly #data: string
  readonly #base: SnapshotBase
  readonly #scan: DirectoryScan
  /**
   * The entries of the data folder that are known to equal their counterparts in the snapshot. Comparing by object identity is enough,
   * because a scan returns the same object for an unchanged entry.
   */
  readonly #equal = new WeakSet<ScannedEntry>()
  readonly #fingerprints = new Map<string, number>()
  readonly #copied = new Set<number>()
  #kept: Entries = new Map()
  #names: ReadonlyMap<number, ScannedEntry[]> = new Map()
  #signal: AbortSignal
  #readsAll = false

  constructor(directory: string, space: string, signal: AbortSignal, openFiles?: OpenInodeLookup) {
    this.space = space
    this.#directory = directory
    this.#signal = signal
    this.#data = toLatin1Path(dataFolderOf(directory))
    this.#base = new SnapshotBase(directory, snapshotPathOf(directory, space))
    const enters = (path: string): boolean => isFolder(this.#kept.get(path))
    const reserved = listReservedNames(directory)
    this.#scan = new DirectoryScan({
      from: this.#data,
      reserved,
      isLive: true,
      openFiles,
      enters,
      rest: this.#rest,
      onError: ignoreReplacedEntry
    })
  }

  /**
   * Scans the snapshot. Call it before any other method.
   *
   * @param savesSpace if true, the swap compares file contents when a crash has lost the cached fingerprints. Otherwise each interrupted
   *   upgrade attempt would leave a whole copy of the data, whose files the next snapshot cannot share (R24)
   */
  async open(savesSpace = false): Promise<this> {
    this.#readsAll = savesSpace && !this.#base.hasFingerprints
    const init = {
      from: this.#base.path,
      isLive: false,
      openFiles: undefined,
      rest: this.#rest,
      onError: ignoreReplacedEntry
    }
    const reserved = listReservedNames(this.#directory)
    this.#kept = await new DirectoryScan({ ...init, reserved, enters: () => true }).next(true)
    this.#names = groupHardLinks(this.#kept)
    return this
  }

  /**
   * Whether the snapshot must be restored by swapping its differing entries. Otherwise the whole snapshot can simply move into the data
   * folder. A large snapshot is swapped even if it shares no files, so that its folder can serve as the base of the next snapshot.
   */
  get isNeeded(): boolean {
    const all = [...this.#kept.values()]
    const isLarge =
      all.length > largeFolderThresholds.entries ||
      all.reduce((sum, each) => sum + each.stats.size, 0) > largeFolderThresholds.bytes
    return (isLarge && (this.#base.hasFingerprints || this.#readsAll)) || all.some(each => this.#isShared(each))
  }

  /** Does most of the swap's work in advance, while the service still runs. @throws InstarError DiskFull */
  async prepare(): Promise<void> {
    const differences = await this.#compare(false)
    await this.#copy(differences)
    await reserveDiskSpaceForSwap(
      this.#directory,
      2 * estimateSwapBytes(differences) + JSON.stringify(differences).length
    )
  }

  /**
   * Swaps the entries that differ between the data folder and the snapshot.
   *
   * @param before the state that is now in the data folder, if it is still needed
   * @param isOnlyForChanges if true, the state `before` is preserved only if it differs from the snapshot
   * @throws InstarError DiskFull
   */
  async finish(before: string | undefined, signal: AbortSignal, isOnlyForChanges = false): Promise<void> {
    this.#signal = signal
    const [directory, move, differences] = [this.#directory, randomBytes(8).toString('hex'), await this.#compare(true)]
    const isKept = before !== undefined && (!isOnlyForChanges || differences.moved.length > 0)
    const [work, to] = [workFolderOf(directory), isKept ? before : `unused.${move}`]
    // Delete first, because a failed migration may have filled the disk.
    for (const path of before === undefined ? differences.moved : [])
      await withWritableParent(this.#data + path, symlinkSafeFs.remove)
    await this.#copy(differences)
    await symlinkSafeFs.create(join(work, move), JSON.stringify({ ...differences, to }))
    // Create an empty snapshot folder for the state that leaves the data folder. The folder shows that this state has files.
    await syncAll([join(work, move), work, dirname(work), dirname(await createSnapshotDirectory(directory, to))])
    // The next step cannot be undone, so first check that the disk has enough space.
    await reserveDiskSpaceForSwap(directory, estimateSwapBytes(differences)).finally(() =>
      reserveDiskSpaceForSwap(directory, 0)
    )
    const occupant = { phase: 'gather', space: this.space, move } as const
    await setDataFolderOccupant(directory, occupant)
    await continueSnapshotSwap(directory, occupant, signal)
    cacheSnapshotFingerprints(directory, snapshotPathOf(directory, to), this.#fingerprints.values())
  }

  async #compare(isLast: boolean): Promise<SwapPlan> {
    const found = await this.#scan.next(isLast)
    const names = groupHardLinks(found)
    const { moved, folders, copied }: SwapPlan = { moved: [], folders: [], copied: [] }
    for (const entry of found.values()) {
      if (this.#equal.has(entry)) continue
      const [kept, all = [entry]] = [this.#kept.get(entry.path), names.get(entry.stats.ino)]
      // If a file has several hard links, either all of them stay in place, or all of them move.
      const isEqual = all[0] === entry && (await this.#isEqual(entry, all).catch(ignoreReplacedEntry))
      if (isEqual === true) for (const each of all) this.#equal.add(each)
      else if (!kept || !isFolder(kept) || !isFolder(entry)) moved.push(entry.path)
      else folders.push([entry.path, attributesOf(this.#base.path, kept), attributesOf(this.#data, entry)])
    }
    const gathered = new Map(moved.map((path, i) => [path, `${i}`]))
    for (const path of [...this.#kept.keys()].filter(each => !found.has(each))) {
      const above = gathered.get(dirname(path))
      gathered.set(path, above === undefined ? `${moved.push(path) - 1}` : `${above}/${basename(path)}`)
    }
    for (const [path, name] of gathered) {
      const kept = this.#kept.get(path)
      if (kept !== undefined && this.#isShared(kept)) copied.push([name, kept.stats.ino])
      this.#fingerprints.delete(path)
    }
    return { moved, folders, copied }
  }

  async #isEqual(entry: ScannedEntry, names: readonly ScannedEntry[]): Promise<boolean> {
    const [{ path, stats, mark }, kept] = [entry, this.#kept.get(entry.path)]
    if (kept === undefined) return false
    if (!stats.isFile()) return /^[dl]/.test(mark) && mark === kept.mark
    const keptNames = this.#names.get(kept.stats.ino) ?? [kept]
    if (
      keptNames.length !== names.length ||
      names.some(each => this.#kept.get(each.path)?.stats.ino !== kept.stats.ino)
    )
      return false
    const [fingerprint, source] = [computeFileFingerprint(entry), latin1PathToBuffer(this.#data + path)]
    if (!this.#base.isEqualByFingerprint(fingerprint, stats, kept.stats)) {
      // If the snapshot's file is not hard-linked to another snapshot, treat it as different. Moving such a file is quicker than comparing
      // its contents.
      if (!(this.#isShared(kept) || this.#readsAll) || stats.nlink !== names.length) return false
      if (entry.mayBeOpen) await symlinkSafeFs.sync(source)
      if (!(await this.#base.equals(entry, source, kept.stats, this.#rest))) return false
      await symlinkSafeFs.sync(source)
    }
    if (entry.isFinal) this.#fingerprints.set(path, fingerprint)
    return true
  }

  async #copy({ copied }: SwapPlan): Promise<void> {
    const work = workFolderOf(this.#directory)
    const inodes = [...new Set(copied.map(([, inode]) => inode))].filter(each => !this.#copied.has(each))
    const entries = inodes.flatMap(each => this.#names.get(each)?.[0] ?? [])
    await reserveDiskSpaceForSwap(this.#directory, 0)
    await symlinkSafeFs.makeFolder(join(work, 'copies'))
    if (entries.length === 0) return
    await assertDiskSpaceForCopy(entries, snapshotPathOf(this.#directory, this.space), work, 0)
    const how = { isNew: true, isUrgent: false, isDurable: true, rest: this.#rest }
    const targets = []
    for (const { path, stats } of entries) {
      const [source, target] = [latin1PathToBuffer(this.#base.path + path), Buffer.from(`${work}/copies/${stats.ino}`)]
      await symlinkSafeFs.on(source, file => copyFileContents(file, stats, target, how))
      await copyFileAttributes(source, stats, target)
      targets.push(target)
    }
    await (this.#copied.size === 0 ? syncFolderTree(work) : syncAll([...targets, join(work, 'copies')]))
    for (const each of inodes) this.#copied.add(each)
  }

  #isShared({ stats }: ScannedEntry): boolean {
    return stats.isFile() && stats.nlink > (this.#names.get(stats.ino)?.length ?? 1)
  }

  readonly #rest = async (): Promise<void> => {
    await nextTurn()
    this.#signal.throwIfAborted()
  }
}

/** Runs or resumes the phases `gather` and `place` of a swap (steps 2 and 3 at the top of this file). */
export async function continueSnapshotSwap(
  directory: string,
  occupant: DataFolderOccupant,
  signal: AbortSignal
): Promise<void> {
  const { phase, space, move = '' } = occupant
  const [data, snapshot, work] = [dataFolderOf(directory), snapshotPathOf(directory, space), workFolderOf(directory)]
  const [leaving, coming] = [`.instar-leaving-${move}`, `.instar-coming-${move}`]
  const plan = JSON.parse(symlinkSafeFs.on(join(work, move), file => readFileSync(file, 'utf8'))) as SwapPlan & {
    to: string
  }
  if (phase === 'gather') {
    const changed = [
      ...(await gatherEntries(data, leaving, plan, 1)),
      ...(await gatherEntries(snapshot, leaving, plan, 2))
    ]
    for (const [name, copy] of plan.copied) {
      const path = `${toLatin1Path(snapshot)}/${leaving}/${name}`
      const replace = (target: Buffer): void => {
        rmSync(target, { force: true })
        symlinkSafeFs.at(`${work}/copies/${copy}`, source => linkSync(source, target))
      }
      await withWritableParent(path, file => symlinkSafeFs.at(file, replace))
      changed.push(dirname(path))
    }
    await syncAll([...new Set(changed)].map(latin1PathToBuffer))
    await setDataFolderOccupant(directory, { phase: 'place', space, move })
  }
  if (existsSync(snapshot)) {
    await symlinkSafeFs.remove(join(work, 'copies'))
    await moveToOtherSide(join(data, leaving), join(snapshot, coming), signal)
    await moveToOtherSide(join(snapshot, leaving), join(data, coming), signal)
    const changed = [...(await placeEntries(data, coming, plan, 1)), ...(await placeEntries(snapshot, coming, plan, 2))]
    await syncAll([...new Set(changed)].map(latin1PathToBuffer))
    for (const root of [data, snapshot]) await symlinkSafeFs.remove(join(root, coming))
    if (plan.to !== `unused.${move}`) await markFolderAsRolledBack(snapshot)
    await syncAll([data, snapshot])
    await symlinkSafeFs.rename(snapshot, snapshotPathOf(directory, plan.to))
  }
  await symlinkSafeFs.sync(dirname(snapshot))
  await recordMoveComplete(directory, space)
  await discardSnapshotSwap(directory)
}

/**
 * Moves the differing entries of one side (the data folder or the snapshot) into a temporary subfolder of that side. Returns the folders
 * that need a sync.
 */
async function gatherEntries(root: string, name: string, { moved }: SwapPlan, side: Side): Promise<string[]> {
  const [top, into] = [toLatin1Path(root), toLatin1Path(join(root, name))]
  await symlinkSafeFs.makeFolder(join(root, name))
  await copyFolderPermissions(root, join(root, name), side === 1 ? 'source' : 'neither')
  const done = new Set(symlinkSafeFs.list(latin1PathToBuffer(into)))
  for (const [i, path] of moved.entries())
    if (!done.has(`${i}`) && exists(joinUnderRoot(top, path)))
      await withWritableParent(joinUnderRoot(top, path), entry => moveEntry(entry, latin1PathToBuffer(`${into}/${i}`)))
  return [top, into]
}

/** Moves a folder from the data folder to the snapshot, or the reverse. Between file systems, it is copied. */
async function moveToOtherSide(from: string, to: string, signal: AbortSignal): Promise<void> {
  if (!existsSync(from) || (!existsSync(to) && (await maybeRenameEntry(Buffer.from(from), Buffer.from(to))))) return
  if (!existsSync(to)) {
    await symlinkSafeFs.remove(`${to}.new`)
    await symlinkSafeFs.makeFolder(`${to}.new`)
    await new DirectoryCopy({ from, to: `${to}.new`, signal, isDurable: true }).finish()
    await copyFolderPermissions(from, `${to}.new`, 'neither')
    await symlinkSafeFs.rename(`${to}.new`, to)
  }
  await symlinkSafeFs.sync(dirname(to))
  await symlinkSafeFs.remove(from)
  await symlinkSafeFs.sync(dirname(from))
}

/**
 * Moves the gathered entries to their paths, and returns the folders that need a sync. An entry that another process has created meanwhile
 * gets a `.stray` suffix.
 */
async function placeEntries(root: string, name: string, { moved, folders }: SwapPlan, side: Side): Promise<string[]> {
  const [top, from] = [toLatin1Path(root), toLatin1Path(join(root, name))]
  if (!exists(from)) return []
  const waiting = new Set(symlinkSafeFs.list(latin1PathToBuffer(from)))
  for (const [i, path] of moved.map(each => joinUnderRoot(top, each)).entries()) {
    if (!waiting.has(`${i}`)) continue
    await withWritableParent(path, async entry => {
      if (exists(path)) await moveEntry(entry, latin1PathToBuffer(`${path}.stray-${randomBytes(4).toString('hex')}`))
      await moveEntry(latin1PathToBuffer(`${from}/${i}`), entry)
    })
  }
  for (const each of folders) await setFolderAttributes(latin1PathToBuffer(joinUnderRoot(top, each[0])), each[side])
  await copyFolderPermissions(join(root, name), root, side === 1 ? 'target' : 'neither')
  return [
    top,
    ...folders.map(([path]) => joinUnderRoot(top, path)),
    ...moved.map(path => dirname(joinUnderRoot(top, path)))
  ]
}

async function moveEntry(from: Buffer, to: Buffer): Promise<void> {
  try {
    // Rename synchronously, which is much faster, because calls are paused meanwhile.
    symlinkSafeFs.at(from, source => symlinkSafeFs.at(to, target => renameSync(source, target)))
  } catch {
    // Fall back to the slower rename, which handles a write-protected folder, and reports any other error.
    invariant(await maybeRenameEntry(from, to), 'a folder is on the file system of its parent')
  }
}

function attributesOf(root: string, { path, stats }: ScannedEntry): FolderAttributes {
  return [stats.uid, stats.gid, stats.mode, [...loadExtendedAttributes(latin1PathToBuffer(root + path))]]
}

/** Runs `work` on an entry. If the entry's folder is write-protected, the folder is made writable meanwhile. */
async function withWritableParent(path: string, work: (entry: Buffer) => unknown): Promise<void> {
  await nextTurn()
  try {
    await work(latin1PathToBuffer(path))
  } catch (error) {
    if (errorCodeOf(error) !== 'EACCES') throw error
    const { mode } = lstatSync(latin1PathToBuffer(dirname(path)))
    await symlinkSafeFs.on(latin1PathToBuffer(dirname(path)), async folder => {
      await chmod(folder, mode | 0o700)
      await Promise.resolve(latin1PathToBuffer(path))
        .then(work)
        .finally(() => chmod(folder, mode))
    })
  }
}

/** Groups by inode the entries of all files that have several hard links, inside or outside this folder. */
function groupHardLinks(entries: Entries): Map<number, ScannedEntry[]> {
  const linked = [...entries.values()].filter(({ stats }) => stats.nlink > 1 && stats.isFile())
  return Map.groupBy(linked, each => each.stats.ino)
}

async function syncAll(paths: ReadonlyArray<string | Buffer>): Promise<void> {
  // Open each path synchronously. With hundreds of folders, the three thread-pool calls of `symlinkSafeFs.sync` would take longer than the disk writes.
  const sync = (pinned: Buffer): Promise<void> => {
    const file = openSync(pinned, 'r')
    return promisify(fsync)(file).finally(() => closeSync(file))
  }
  await pLimit(16).map(paths, path => symlinkSafeFs.on(path, sync))
}

/** Ignores the error of an entry that the running service has just replaced, because the next comparison sees that entry. */
function ignoreReplacedEntry(error: unknown): undefined {
  if (!isEntryReplacedError(error)) throw error
}

/**
 * Joins a path from the swap plan to its root folder. The author's code in a host process could forge the plan. Path traversal is still
 * impossible, because `symlinkSafeFs` refuses `..`.
 */
function joinUnderRoot(root: string, path: string): string {
  return `${root}/${path.slice(1)}`
}

function exists(path: string): boolean {
  return lstatSync(latin1PathToBuffer(path), { throwIfNoEntry: false }) !== undefined
}

function isFolder(entry: ScannedEntry | undefined): boolean {
  return entry?.mark[0] === 'd'
}

/** Estimates by how many bytes a swap makes the directories grow. */
function estimateSwapBytes({ moved }: SwapPlan): number {
  return 32 * 1024 + 64 * moved.length
}

function workFolderOf(directory: string): string {
  return join(snapshotStoreOf(directory), 'swap')
}
