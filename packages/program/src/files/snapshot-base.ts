// A snapshot shares its unchanged files with the newest earlier snapshot, its *base*, through hard links (decision 36). Only snapshots
// share files, and a shared file never changes.
//
// The operator may change set-aside data, so a later snapshot shares no file with that data (R26). The exception is a disk without space
// for another copy, because a lack of space must not block a repair.
//
// The peer caches a fingerprint of each file: a hash of its path and its mark (see scan-directory.ts). So the peer need not read an
// unchanged file. A power loss can change a file without changing its mark. So the fingerprints survive only a clean stop, and without them
// the peer compares contents.

import { hash } from 'node:crypto'
import { existsSync, lstatSync, readFileSync, type Stats } from 'node:fs'
import { statfs, utimes } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { fileHelper, replaceFileAtomically, symlinkSafeFs, trySyncFileSystem } from '@instar/disk'
import { dataFolderOf, snapshotStoreOf } from '@instar/driver/files'
import { loadExtendedAttributes } from './attributes.js'
import { hasSameContent } from './compare-folders.js'
import { statePartListsFolder } from './directories.js'
import { latin1PathToBuffer, toLatin1Path, type ScannedEntry } from './scan-directory.js'

/** The thresholds above which a folder is treated as large. Exceeding one of them is enough. A plain copy of a smaller folder takes only a moment. */
export const largeFolderThresholds = { entries: 2000, bytes: 64 * 1024 * 1024 }

/** An artificial modification time. A state's folder is given this time to show that a rollback has abandoned the state. */
const rolledBackMtimeMs = 1000

/**
 * The cached file fingerprints for each state directory. The first element of each array is no fingerprint: it identifies the snapshot that
 * the fingerprints describe.
 */
const cachedFingerprints = new Map<string, Float64Array>()

/** Returns a hash of a file's path and metadata, which stays the same until the file changes. */
export function computeFileFingerprint({ path, mark }: Pick<ScannedEntry, 'path' | 'mark'>): number {
  return Number.parseInt(hash('sha256', mark + path).slice(0, 13), 16)
}

/** An earlier snapshot with which the data folder is compared, to find the files that are unchanged. */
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

  /**
   * Returns the newest set-aside data as a base, or undefined if there is none. The operator may have changed that data, so the cached
   * fingerprints are not used.
   */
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
   * Whether a snapshot's file has more hard links than the known snapshots account for. The extra links can lie in other folders, because a
   * rollback preserves them, and the file can be changed through those links.
   */
  hasUnknownHardLinks({ path, stats }: ScannedEntry, kept: Stats): boolean {
    return kept.nlink > stats.nlink * countFoldersWithInode(this.#all, path, kept)
  }

  /** Whether this file is also hard-linked into set-aside data. The operator may have renamed the file there. */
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

/** Caches the fingerprints of those files in the data folder that equal their counterparts in `snapshot`. */
export function cacheSnapshotFingerprints(directory: string, snapshot: string, fingerprints: Iterable<number>): void {
  for (const each of cachedFingerprints.keys()) if (!existsSync(each)) cachedFingerprints.delete(each)
  cachedFingerprints.set(directory, new Float64Array([computeSnapshotIdentity(snapshot), ...fingerprints]))
}

/** Marks a folder so that no snapshot shares its files. These files were moved out of the data folder, so another process may still write to them. */
export function excludeAsSnapshotBase(folder: string): Promise<void> {
  return symlinkSafeFs.on(folder, pinned => utimes(pinned, 0, 0))
}

/**
 * Marks the folder of a state that a rollback has abandoned. The folder is treated as set-aside data at once, because the next snapshot may
 * be taken before the folder is moved to `aside`.
 */
export function markFolderAsRolledBack(folder: string): Promise<void> {
  return symlinkSafeFs.on(folder, pinned => utimes(pinned, 0, rolledBackMtimeMs / 1000))
}

/** Saves the fingerprints to disk for the next start of the peer. The service must have stopped. */
export async function saveFingerprints(directory: string): Promise<void> {
  if (fileHelper) return fileHelper.call('saveFingerprints', directory)
  const bytes = new Uint8Array(cachedFingerprints.get(directory)?.buffer ?? new ArrayBuffer(0))
  if (bytes.length > 0 && (await trySyncFileSystem(dataFolderOf(directory))))
    await symlinkSafeFs.at(join(directory, 'fingerprints'), path =>
      replaceFileAtomically(path.toString(), bytes, 0o600)
    )
}

/** Reads the stored file fingerprints into memory, and deletes the file that stored them. Call it before a service runs. */
export async function loadFingerprints(directory: string): Promise<void> {
  const path = join(directory, 'fingerprints')
  if (!existsSync(path)) return
  if (fileHelper) return fileHelper.call('loadFingerprints', directory)
  const found = lstatSync(path)
  // Validate the file first, because the author's code in a host process could have created anything under this name.
  if (found.isFile() && found.size % 8 === 0 && found.size < 2 ** 26)
    cachedFingerprints.set(
      directory,
      new Float64Array(new Uint8Array(symlinkSafeFs.on(path, file => readFileSync(file))).buffer)
    )
  await symlinkSafeFs.remove(path)
  await symlinkSafeFs.sync(directory)
}

/**
 * Deletes a snapshot that no state needs. If the disk has space, the newest snapshot is instead renamed to `base`, so that the next
 * snapshot can share its files through hard links.
 */
export async function deleteSnapshot(directory: string, snapshot: string): Promise<void> {
  if (listBaseCandidates(directory)[0] !== snapshot || !(await hasSpaceForSnapshotBase(directory)))
    return symlinkSafeFs.remove(snapshot)
  await symlinkSafeFs.remove(baseOf(directory))
  await symlinkSafeFs.rename(snapshot, baseOf(directory))
}

/**
 * Deletes the folder `base`, a leftover snapshot whose files the next snapshot could share. It does so only if a newer snapshot exists, the
 * disk is short of space, or `isWanted` is false.
 */
export async function maybeDeleteSnapshotBase(directory: string, isWanted = true): Promise<void> {
  const base = baseOf(directory)
  if (!isWanted || listBaseCandidates(directory)[0] !== base || !(await hasSpaceForSnapshotBase(directory)))
    await symlinkSafeFs.remove(base)
}

/** Deletes the snapshot and the list of parts of each state that is not in `named`. Ends early when `signal` aborts. */
export async function deleteUnreferencedSnapshots(
  stateDirectory: string,
  named: ReadonlySet<string>,
  signal: AbortSignal
): Promise<void> {
  for (const parent of [join(snapshotStoreOf(stateDirectory), 'files'), join(stateDirectory, statePartListsFolder)])
    for (const space of symlinkSafeFs.list(parent)) {
      if (signal.aborted) return
      if (!named.has(space)) await deleteSnapshot(stateDirectory, join(parent, space))
    }
}

/** Whether the disk that holds the snapshots is at least 10 % free. */
export async function hasSpaceForSnapshotBase(directory: string): Promise<boolean> {
  const { bavail, blocks } = await statfs(snapshotStoreOf(directory))
  return bavail >= blocks / 10
}

function baseOf(directory: string): string {
  return join(snapshotStoreOf(directory), 'base')
}

/**
 * Lists the complete snapshots that can serve as the base of a new snapshot, which excludes set-aside data. The snapshot that matched the
 * data folder most recently comes first.
 */
function listBaseCandidates(directory: string): string[] {
  const found = listCopies(directory).filter(each => !each.isAside)
  // Sort by modification time. A finished snapshot is only ever renamed, and renaming does not change that time.
  return found.sort((a, b) => b.stats.mtimeMs - a.stats.mtimeMs).map(each => each.path)
}

/** Lists the folders with data that a rollback has abandoned, newest first. This includes folders that have not been moved to `aside` yet. */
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
