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
import { fileHelper, maybeSyncFileSystem, noLinks, replaceFile } from '@instar/disk'
import { extendedAttributesOf } from './attributes.js'
import { dataFolderOf, storeOf } from './binding.js'
import { hasSameContent } from './compare-folders.js'
import { partsFolder } from './directories.js'
import { fromText, toBytes, type Entry } from './scan-directory.js'

/** A folder above either threshold counts as large. A plain copy of a smaller folder takes only a moment. */
export const large = { entries: 2000, bytes: 64 * 1024 * 1024 }

/** The artificial modification time that marks the folder of a state which a rollback has abandoned. */
const leftAtMs = 1000

/** The cached file fingerprints for each state directory. The first number identifies the snapshot that they describe. */
const remembered = new Map<string, Float64Array>()

/** Returns a hash of a file's path and metadata, which stays the same until the file changes. */
export function fingerprintOf({ path, mark }: Pick<Entry, 'path' | 'mark'>): number {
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
    this.path = fromText(snapshot)
    this.#known = new Set(!sharesAside && isRemembered(directory, snapshot) ? remembered.get(directory) : [])
    const aside = listAside(directory).map(fromText)
    this.#all = [...snapshotsOf(directory).map(fromText), ...(sharesAside ? aside : [])]
    this.#aside = sharesAside ? [] : aside
  }

  /** Returns the newest snapshot, or undefined if there is none. */
  static find(directory: string): SnapshotBase | undefined {
    const [newest] = snapshotsOf(directory)
    return newest === undefined ? undefined : new SnapshotBase(directory, newest)
  }

  /** Returns the newest set-aside data, or undefined if there is none. The operator may have changed it, so its fingerprints are not used. */
  static findAside(directory: string): SnapshotBase | undefined {
    const [newest] = listAside(directory)
    return newest === undefined ? undefined : new SnapshotBase(directory, newest, true)
  }

  get hasFingerprints(): boolean {
    return this.#known.size > 1
  }

  /** Whether the fingerprint of a file proves that it equals `kept`, the snapshot's file at the same path. */
  knows(fingerprint: number, stats: Stats, kept: Stats): boolean {
    return this.#known.has(fingerprint) && looksEqual(stats, kept)
  }

  /** Whether a file equals the snapshot's file at the same path. It reads both files. @param rest runs after each part of the work */
  async equals({ path, stats }: Entry, source: Buffer, kept: Stats, rest: () => Promise<void>): Promise<boolean> {
    if (!looksEqual(stats, kept) || stats.uid !== kept.uid || stats.gid !== kept.gid) return false
    const target = toBytes(this.path + path)
    if ([...extendedAttributesOf(source)].join() !== [...extendedAttributesOf(target)].join()) return false
    return noLinks.on(source, one => noLinks.on(target, other => hasSameContent(one, other, rest)))
  }

  /**
   * Whether a file has more hard links than the snapshots explain. A rollback preserves hard links to other folders, through which the file
   * can change.
   */
  hasOtherNames({ path, stats }: Entry, kept: Stats): boolean {
    return kept.nlink > stats.nlink * countHolders(this.#all, path, kept)
  }

  /** Whether data that is set aside has this file too, perhaps under a name that the operator has changed. */
  isSetAside(entry: Entry, kept: Stats): boolean {
    if (this.#aside.length === 0 || kept.nlink === 1) return false
    return countHolders(this.#aside, entry.path, kept) > 0 || this.hasOtherNames(entry, kept)
  }
}

function countHolders(folders: readonly string[], path: string, { ino }: Stats): number {
  return folders.map(each => toBytes(each + path)).filter(each => existsSync(each) && lstatSync(each).ino === ino)
    .length
}

/** Caches the fingerprints of the data folder's files that a snapshot also has. */
export function remember(directory: string, snapshot: string, fingerprints: Iterable<number>): void {
  for (const each of remembered.keys()) if (!existsSync(each)) remembered.delete(each)
  remembered.set(directory, new Float64Array([identityOf(snapshot), ...fingerprints]))
}

/** Marks a folder whose files were moved out of the data folder. Another process may still write to them, so no snapshot may share them. */
export function excludeAsBase(folder: string): Promise<void> {
  return noLinks.on(folder, pinned => utimes(pinned, 0, 0))
}

/**
 * Marks the folder of a state that a rollback has abandoned. It counts as set aside immediately, because the next snapshot may be taken
 * before the folder is moved.
 */
export function markAsLeft(folder: string): Promise<void> {
  return noLinks.on(folder, pinned => utimes(pinned, 0, leftAtMs / 1000))
}

/** Saves the fingerprints to disk for the next start of the peer. The service must have stopped. */
export async function saveFingerprints(directory: string): Promise<void> {
  if (fileHelper) return fileHelper.call('saveFingerprints', directory)
  const bytes = new Uint8Array(remembered.get(directory)?.buffer ?? new ArrayBuffer(0))
  if (bytes.length > 0 && (await maybeSyncFileSystem(dataFolderOf(directory))))
    await noLinks.at(join(directory, 'fingerprints'), path => replaceFile(path.toString(), bytes, 0o600))
}

/** Reads the stored fingerprints, and deletes their file. Call it before a service runs. */
export async function loadFingerprints(directory: string): Promise<void> {
  const path = join(directory, 'fingerprints')
  if (!existsSync(path)) return
  if (fileHelper) return fileHelper.call('loadFingerprints', directory)
  const found = lstatSync(path)
  // Validate the entry first, because a host could have created anything under this name.
  if (found.isFile() && found.size % 8 === 0 && found.size < 2 ** 26)
    remembered.set(directory, new Float64Array(new Uint8Array(noLinks.on(path, file => readFileSync(file))).buffer))
  await noLinks.remove(path)
  await noLinks.sync(directory)
}

/**
 * Deletes a snapshot that no state needs. If the disk has space, the newest snapshot is instead renamed to `base`, so that the next one can
 * share its files.
 */
export async function deleteSnapshot(directory: string, snapshot: string): Promise<void> {
  if (snapshotsOf(directory)[0] !== snapshot || !(await hasRoom(directory))) return noLinks.remove(snapshot)
  await noLinks.remove(baseOf(directory))
  await noLinks.rename(snapshot, baseOf(directory))
}

/** Deletes the folder `base` if a newer snapshot exists, if the disk is short of space, or if it is not wanted. */
export async function maybeDeleteBase(directory: string, isWanted = true): Promise<void> {
  const base = baseOf(directory)
  if (!isWanted || snapshotsOf(directory)[0] !== base || !(await hasRoom(directory))) await noLinks.remove(base)
}

/** Deletes the snapshots and the lists of parts of all states that are not `named`. Ends early when `signal` aborts. */
export async function deleteOtherDirectories(
  stateDirectory: string,
  named: ReadonlySet<string>,
  signal: AbortSignal
): Promise<void> {
  for (const parent of [join(storeOf(stateDirectory), 'files'), join(stateDirectory, partsFolder)])
    for (const space of noLinks.list(parent)) {
      if (signal.aborted) return
      if (!named.has(space)) await deleteSnapshot(stateDirectory, join(parent, space))
    }
}

/** Whether a tenth of the disk with the snapshots is free. */
export async function hasRoom(directory: string): Promise<boolean> {
  const { bavail, blocks } = await statfs(storeOf(directory))
  return bavail >= blocks / 10
}

function baseOf(directory: string): string {
  return join(storeOf(directory), 'base')
}

/** Lists the complete snapshots that only the peer uses. The one that matched the data folder most recently comes first. */
function snapshotsOf(directory: string): string[] {
  const found = listCopies(directory).filter(each => !each.isAside)
  // The modification time gives this order, because a finished snapshot is only ever renamed, which does not change that time.
  return found.sort((a, b) => b.stats.mtimeMs - a.stats.mtimeMs).map(each => each.path)
}

/** Lists the folders that are set aside or will be, newest first. */
export function listAside(directory: string): string[] {
  const found = listCopies(directory).filter(each => each.isAside)
  return found.sort((a, b) => b.stats.ctimeMs - a.stats.ctimeMs).map(each => each.path)
}

function listCopies(directory: string): Array<{ path: string; stats: Stats; isAside: boolean }> {
  const parents = ['files', 'aside'].map(name => join(storeOf(directory), name))
  const paths = [baseOf(directory), ...parents.flatMap(parent => noLinks.list(parent).map(name => join(parent, name)))]
  return paths.flatMap(path => {
    const stats = lstatSync(path, { throwIfNoEntry: false })
    if (stats?.isDirectory() !== true || stats.mtimeMs <= 0) return []
    return { path, stats, isAside: dirname(path) === parents[1] || stats.mtimeMs === leftAtMs }
  })
}

function isRemembered(directory: string, snapshot: string): boolean {
  return remembered.get(directory)?.[0] === identityOf(snapshot)
}

function identityOf(snapshot: string): number {
  const { ino, mtimeMs } = lstatSync(snapshot)
  return fingerprintOf({ path: '', mark: `${ino} ${mtimeMs}` })
}

function looksEqual(stats: Stats, kept: Stats): boolean {
  // Reject inode numbers above 2^53. JavaScript rounds them, so different files could look like the same file.
  if (!stats.isFile() || !Number.isSafeInteger(kept.ino) || (stats.ino === kept.ino && stats.dev === kept.dev))
    return false
  return stats.mode === kept.mode && stats.size === kept.size && Math.abs(stats.mtimeMs - kept.mtimeMs) <= 0.002
}
