// A snapshot shares its unchanged files with the newest earlier one, its *base*, through hard links (decision 36). Only snapshots share
// files, and a shared file never changes.
//
// The operator may change data that is set aside, so a later snapshot shares no file with it (R26). The exception is a disk without space
// for another copy, which must not block a repair.
//
// The peer caches a fingerprint of each path with its mark (scan-directory.ts), so it need not read an unchanged file. A power loss can
// change a file and keep its mark. So the fingerprints survive only a clean stop, and without them the peer compares contents.

import { hash } from 'node:crypto'
import { existsSync, lstatSync, readFileSync, type Stats } from 'node:fs'
import { statfs, utimes } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fileHelper, maybeSyncFileSystem, replaceFileAtomically, symlinkSafeFs } from '@instar/disk'
import { loadExtendedAttributes } from './attributes.js'
import { dataFolderOf, snapshotStoreOf } from './binding.js'
import { hasSameContent } from './compare-folders.js'
import { partListsFolder } from './directories.js'
import { latin1PathToBuffer, toLatin1Path, type ScannedEntry } from './scan-directory.js'

/** A folder above either threshold counts as large. A plain copy of a smaller folder takes only a moment. */
export const largeFolderThresholds = { entries: 2000, bytes: 64 * 1024 * 1024 }

/** The artificial modification time that marks the folder of a state which a rollback has abandoned. */
const rolledBackMtimeMs = 1000

/** The cached file fingerprints for each state directory. The first number identifies the snapshot that they describe. */
const cachedFingerprints = new Map<string, Float64Array>()

/** Returns a hash of a file's path and metadata, which stays the same until the file changes. */
export function computeFileFingerprint({ path, mark }: Pick<ScannedEntry, 'path' | 'mark'>): number {
  return Number.parseInt(hash('sha256', mark + path).slice(0, 13), 16)
}

/** A snapshot with which the files of the data folder are compared. */
export class SnapshotBase {
  /** The snapshot's path, with one character per byte. */
  readonly path: string
  readonly #known: ReadonlySet<number>
  readonly #all: readonly string[]
  readonly #aside: readonly string[]

  constructor(directory: string, snapshot: string, sharesAside = false) {
    this.path = toLatin1Path(snapshot)
    this.#known = new Set(
      !sharesAside && hasCachedFingerprints(directory, snapshot) ? cachedFingerprints.get(directory) : []
    )
    const aside = listSetAsideFolders(directory).map(toLatin1Path)
    this.#all = [...listBaseCandidates(directory).map(toLatin1Path), ...(sharesAside ? aside : [])]
    this.#aside = sharesAside ? [] : aside
  }

  /** Returns the newest snapshot, or undefined if there is none. */
  static find(directory: string): SnapshotBase | undefined {
    const [newest] = listBaseCandidates(directory)
    return newest === undefined ? undefined : new SnapshotBase(directory, newest)
  }

  /** Returns the newest set-aside data, or undefined if there is none. The operator may have changed it, so its fingerprints are not used. */
  static findAside(directory: string): SnapshotBase | undefined {
    const [newest] = listSetAsideFolders(directory)
    return newest === undefined ? undefined : new SnapshotBase(directory, newest, true)
  }

  get hasFingerprints(): boolean {
    return this.#known.size > 1
  }

  /** Whether the fingerprint of a file proves that it equals `kept`, the snapshot's file at the same path. */
  isEqualByFingerprint(fingerprint: number, stats: Stats, kept: Stats): boolean {
    return this.#known.has(fingerprint) && hasEqualMetadata(stats, kept)
  }

  /** Whether a file equals the snapshot's file at the same path. It reads both files. @param rest runs after each part of the work */
  async equals(
    { path, stats }: ScannedEntry,
    source: Buffer,
    kept: Stats,
    rest: () => Promise<void>
  ): Promise<boolean> {
    if (!hasEqualMetadata(stats, kept) || stats.uid !== kept.uid || stats.gid !== kept.gid) return false
    const target = latin1PathToBuffer(this.path + path)
    if ([...loadExtendedAttributes(source)].join() !== [...loadExtendedAttributes(target)].join()) return false
    return symlinkSafeFs.on(source, one => symlinkSafeFs.on(target, other => hasSameContent(one, other, rest)))
  }

  /**
   * Whether a file has more hard links than the snapshots explain. A rollback preserves hard links to other folders, through which the file
   * can change.
   */
  hasUnknownHardLinks({ path, stats }: ScannedEntry, kept: Stats): boolean {
    return kept.nlink > stats.nlink * countFoldersWithInode(this.#all, path, kept)
  }

  /** Whether data that is set aside has this file too, perhaps under a name that the operator has changed. */
  isSetAside(entry: ScannedEntry, kept: Stats): boolean {
    if (this.#aside.length === 0 || kept.nlink === 1) return false
    return countFoldersWithInode(this.#aside, entry.path, kept) > 0 || this.hasUnknownHardLinks(entry, kept)
  }
}

function countFoldersWithInode(folders: readonly string[], path: string, { ino }: Stats): number {
  return folders
    .map(each => latin1PathToBuffer(each + path))
    .filter(each => existsSync(each) && lstatSync(each).ino === ino).length
}

/** Caches the fingerprints of the data folder's files that a snapshot also has. */
export function cacheSnapshotFingerprints(directory: string, snapshot: string, fingerprints: Iterable<number>): void {
  for (const each of cachedFingerprints.keys()) if (!existsSync(each)) cachedFingerprints.delete(each)
  cachedFingerprints.set(directory, new Float64Array([computeSnapshotIdentity(snapshot), ...fingerprints]))
}

/** Marks a folder whose files were moved out of the data folder. Another process may still write to them, so no snapshot may share them. */
export function excludeAsSnapshotBase(folder: string): Promise<void> {
  return symlinkSafeFs.on(folder, pinned => utimes(pinned, 0, 0))
}

/**
 * Marks the folder of a state that a rollback has abandoned. It counts as set aside immediately, because the next snapshot may be taken
 * before the folder is moved.
 */
export function markAsRolledBack(folder: string): Promise<void> {
  return symlinkSafeFs.on(folder, pinned => utimes(pinned, 0, rolledBackMtimeMs / 1000))
}

/** Saves the fingerprints to disk for the next start of the peer. The service must have stopped. */
export async function saveFingerprints(directory: string): Promise<void> {
  if (fileHelper) return fileHelper.call('saveFingerprints', directory)
  const bytes = new Uint8Array(cachedFingerprints.get(directory)?.buffer ?? new ArrayBuffer(0))
  if (bytes.length > 0 && (await maybeSyncFileSystem(dataFolderOf(directory))))
    await symlinkSafeFs.at(join(directory, 'fingerprints'), path =>
      replaceFileAtomically(path.toString(), bytes, 0o600)
    )
}

/** Reads the stored fingerprints, and deletes their file. Call it before a service runs. */
export async function loadFingerprints(directory: string): Promise<void> {
  const path = join(directory, 'fingerprints')
  if (!existsSync(path)) return
  if (fileHelper) return fileHelper.call('loadFingerprints', directory)
  const found = lstatSync(path)
  // Validate the entry first, because a host could have created anything under this name.
  if (found.isFile() && found.size % 8 === 0 && found.size < 2 ** 26)
    cachedFingerprints.set(
      directory,
      new Float64Array(new Uint8Array(symlinkSafeFs.on(path, file => readFileSync(file))).buffer)
    )
  await symlinkSafeFs.remove(path)
  await symlinkSafeFs.sync(directory)
}

/**
 * Deletes a snapshot that no state needs. If the disk has space, the newest snapshot is instead renamed to `base`, so that the next one can
 * share its files.
 */
export async function deleteSnapshot(directory: string, snapshot: string): Promise<void> {
  if (listBaseCandidates(directory)[0] !== snapshot || !(await hasSpaceForSnapshotBase(directory)))
    return symlinkSafeFs.remove(snapshot)
  await symlinkSafeFs.remove(baseOf(directory))
  await symlinkSafeFs.rename(snapshot, baseOf(directory))
}

/** Deletes the folder `base` if a newer snapshot exists, if the disk is short of space, or if it is not wanted. */
export async function maybeDeleteSnapshotBase(directory: string, isWanted = true): Promise<void> {
  const base = baseOf(directory)
  if (!isWanted || listBaseCandidates(directory)[0] !== base || !(await hasSpaceForSnapshotBase(directory)))
    await symlinkSafeFs.remove(base)
}

/** Deletes the snapshots and the lists of parts of all states that are not `named`. Ends early when `signal` aborts. */
export async function deleteUnreferencedSnapshots(
  stateDirectory: string,
  named: ReadonlySet<string>,
  signal: AbortSignal
): Promise<void> {
  for (const parent of [join(snapshotStoreOf(stateDirectory), 'files'), join(stateDirectory, partListsFolder)])
    for (const space of symlinkSafeFs.list(parent)) {
      if (signal.aborted) return
      if (!named.has(space)) await deleteSnapshot(stateDirectory, join(parent, space))
    }
}

/** Whether a tenth of the disk with the snapshots is free. */
export async function hasSpaceForSnapshotBase(directory: string): Promise<boolean> {
  const { bavail, blocks } = await statfs(snapshotStoreOf(directory))
  return bavail >= blocks / 10
}

function baseOf(directory: string): string {
  return join(snapshotStoreOf(directory), 'base')
}

/** Lists the complete snapshots that only the peer uses. The one that matched the data folder most recently comes first. */
function listBaseCandidates(directory: string): string[] {
  const found = listCopies(directory).filter(each => !each.isAside)
  // The modification time gives this order, because a finished snapshot is only ever renamed, which does not change that time.
  return found.sort((a, b) => b.stats.mtimeMs - a.stats.mtimeMs).map(each => each.path)
}

/** Lists the folders that are set aside or will be, newest first. */
export function listSetAsideFolders(directory: string): string[] {
  const found = listCopies(directory).filter(each => each.isAside)
  return found.sort((a, b) => b.stats.ctimeMs - a.stats.ctimeMs).map(each => each.path)
}

function listCopies(directory: string): Array<{ path: string; stats: Stats; isAside: boolean }> {
  const parents = ['files', 'aside'].map(name => join(snapshotStoreOf(directory), name))
  const paths = [
    baseOf(directory),
    ...parents.flatMap(parent => symlinkSafeFs.list(parent).map(name => join(parent, name)))
  ]
  return paths.flatMap(path => {
    const stats = lstatSync(path, { throwIfNoEntry: false })
    if (stats?.isDirectory() !== true || stats.mtimeMs <= 0) return []
    return { path, stats, isAside: dirname(path) === parents[1] || stats.mtimeMs === rolledBackMtimeMs }
  })
}

function hasCachedFingerprints(directory: string, snapshot: string): boolean {
  return cachedFingerprints.get(directory)?.[0] === computeSnapshotIdentity(snapshot)
}

function computeSnapshotIdentity(snapshot: string): number {
  const { ino, mtimeMs } = lstatSync(snapshot)
  return computeFileFingerprint({ path: '', mark: `${ino} ${mtimeMs}` })
}

function hasEqualMetadata(stats: Stats, kept: Stats): boolean {
  // Reject inode numbers above 2^53. JavaScript rounds them, so different files could look like the same file.
  if (!stats.isFile() || !Number.isSafeInteger(kept.ino) || (stats.ino === kept.ino && stats.dev === kept.dev))
    return false
  return stats.mode === kept.mode && stats.size === kept.size && Math.abs(stats.mtimeMs - kept.mtimeMs) <= 0.002
}
