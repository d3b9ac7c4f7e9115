import { lstat, readdir, readFile } from 'node:fs/promises'
import { basename, join, relative } from 'node:path'
import { ignoreMissingFile, maybeParseJson, messageOf, type OldStateBackup } from '@instar/formats'
import {
  measureFolderBytesWithinBudget,
  removeDirectory,
  replaceFileAtomically,
  type DataPaths,
  type ScratchFolderManager
} from '@instar/disk'
import type { Driver } from '@instar/driver'
import type { BundleStore } from '@instar/network/store'
import type { Logger } from 'pino'

/** A bundle, an old state or a file on the disk of this peer. */
export interface DiskItem {
  readonly kind: 'bundle' | 'state' | 'file'
  /**
   * The item's name. For a bundle, it is the id. For an old state, it is the version and the date. For a file, it is the path in the data
   * directory.
   */
  readonly name: string
  readonly bytes: number
}

/** A bundle, state or file that this peer does not need any more. */
export interface UnneededDiskItem extends DiskItem {
  /** The number that identifies the old state. Set only for kind `state`. */
  readonly generation?: number
  /** True if the state is moved to another folder instead of being deleted. Moving it frees no disk space. */
  readonly isSetAside?: boolean
  /** The earliest wall-clock time at which the item may be removed. Absent if it can be removed now. */
  readonly fromMs?: number
}

export interface CleanupResult {
  readonly removed: readonly UnneededDiskItem[]
  /** Data that is no longer needed, but is kept until it is old enough. */
  readonly later: readonly UnneededDiskItem[]
  /** Data that is no longer needed, but could not be removed. */
  readonly failed: ReadonlyArray<UnneededDiskItem & { readonly cause: string }>
}

/** The bundles and states that the core still needs. All others can be removed. */
export interface CleanupKeepList {
  readonly bundles: readonly string[] | 'all'
  readonly states: readonly number[] | 'all'
  /** Whether an operator requested this cleanup. If so, unused data is kept for only an hour instead of a day. */
  readonly isAsked: boolean
}

export interface DiskCleanerInit {
  readonly bundles: BundleStore
  readonly driver: Pick<Driver, 'keepStates'>
  readonly paths: Pick<DataPaths, 'root' | 'bundles' | 'state'>
  readonly scratch: ScratchFolderManager
  readonly wallMs: () => number
  readonly log: Pick<Logger, 'info' | 'warn'>
  /**
   * Returns the bundles with web assets that browser tabs may still load. The cleaner keeps these bundles in addition to those in
   * `CleanupKeepList`.
   */
  readonly neededByPages: () => readonly string[]
  /** Runs after every cleanup, and receives the old states that still exist. */
  readonly onStates: (states: readonly OldStateBackup[]) => void
}

/** An unused bundle is kept for a day (§14). A new version may need the bundle again, or a peer that was offline may still request it. */
const retentionMs = 86_400_000
/** A temporary file older than this is considered abandoned. Such files are normally renamed within seconds. */
const temporaryFileAgeMsMax = 86_400_000
/**
 * The minimum age of data that a cleanup requested by an operator may remove. A younger bundle may belong to a release that is still being
 * published.
 */
const manualCleanupAgeMsMin = 3_600_000

/**
 * Removes unused bundles and old states, and temporary files left by killed processes. The core decides which bundles and states to keep.
 * The cleaner asks the host process to remove the states, because only that process opens the state database.
 */
export class DiskCleaner {
  readonly #init: DiskCleanerInit
  /**
   * The path of the file that stores when each bundle became unused, so that a restart does not reset the retention period. Losing the file
   * only delays the removal of bundles.
   */
  readonly #unneededFile: string
  #neededAgain = new Set<string>()
  #waiting: Array<(result: CleanupResult) => void> = []

  constructor(init: DiskCleanerInit) {
    this.#init = init
    this.#unneededFile = join(init.paths.bundles, '.unneeded')
  }

  /**
   * Removes all data that is old enough and not in `keep`. Bundles passed to {@link markBundleNeeded} during the cleanup are kept too. Never rejects:
   * the next cleanup retries any failed removal.
   */
  async clean(keep: CleanupKeepList): Promise<CleanupResult> {
    const waiters = keep.isAsked ? this.#waiting : []
    if (keep.isAsked) this.#waiting = []
    const result = await this.#cleanNow(keep).catch((thrown: unknown): CleanupResult => {
      this.#init.log.warn({ err: thrown }, 'the data directory could not be cleaned')
      const everything = { kind: 'file', name: '.', bytes: 0, cause: messageOf(thrown) } as const
      return { removed: [], later: [], failed: [everything] }
    })
    for (const resolve of waiters) resolve(result)
    return result
  }

  /** Returns what {@link clean} would remove now, and removes nothing. */
  async preview(keep: CleanupKeepList): Promise<CleanupResult> {
    const all = [
      ...(await this.#unneededBundles(keep)),
      ...(await this.#leftoverFiles(keep)),
      ...(await this.#unneededStates(keep))
    ]
    return {
      removed: all.filter(each => each.fromMs === undefined),
      later: all.filter(each => each.fromMs !== undefined),
      failed: []
    }
  }

  /** Resolves with the result of the next cleanup that an operator requests. */
  waitForManualCleanup(): Promise<CleanupResult> {
    return new Promise(resolve => this.#waiting.push(resolve))
  }

  /** Marks a bundle as needed again, so that a cleanup in progress does not remove it. */
  markBundleNeeded(bundle: string): void {
    this.#neededAgain.add(bundle)
  }

  #toRemovableFrom(fromMs: number): Pick<UnneededDiskItem, 'fromMs'> {
    return fromMs <= this.#init.wallMs() ? {} : { fromMs }
  }

  async #unneededBundles({ bundles: toKeep, isAsked }: CleanupKeepList): Promise<UnneededDiskItem[]> {
    const { bundles, wallMs } = this.#init
    if (toKeep === 'all') return []
    const needed = new Set([...toKeep, ...this.#init.neededByPages()])
    const known = await this.#readUnneededSince()
    const found: UnneededDiskItem[] = []
    for (const bundle of await bundles.listIncludingPartial()) {
      if (needed.has(bundle)) continue
      const folder = bundles.folderOf(bundle)
      // If the clock is set back, a bundle is only removed later, and never too early.
      const sinceMs = isAsked ? await lastWrittenMs(folder) : (known.get(bundle) ?? wallMs())
      if (sinceMs === undefined) continue
      const fromMs = sinceMs + (isAsked ? manualCleanupAgeMsMin : retentionMs)
      found.push({
        kind: 'bundle',
        name: bundle,
        bytes: await measurePathBytes(folder),
        ...this.#toRemovableFrom(fromMs)
      })
    }
    return found
  }

  async #leftoverFiles({ isAsked }: CleanupKeepList): Promise<UnneededDiskItem[]> {
    const { paths, scratch } = this.#init
    const found: UnneededDiskItem[] = []
    const add = async (path: string, fromMs: number): Promise<void> =>
      void found.push({
        kind: 'file',
        name: relative(paths.root, path),
        bytes: await measurePathBytes(path),
        ...this.#toRemovableFrom(fromMs)
      })
    const isTemporary = (name: string): boolean => name.endsWith('.new') || name === `${basename(paths.state)}.warm-up`
    for (const path of await listMatchingPaths(paths.root, isTemporary)) {
      const writtenMs = await lastWrittenMs(path)
      // A running write may have renamed the file in the meantime.
      if (writtenMs !== undefined)
        await add(path, writtenMs + (isAsked ? manualCleanupAgeMsMin : temporaryFileAgeMsMax))
    }
    // Rehearsal folders need no minimum age, because the peer knows exactly which folders are in use.
    for (const path of await listMatchingPaths(scratch.directory, name => !scratch.isInUse(name))) await add(path, 0)
    return found
  }

  async #unneededStates({ states: toKeep }: CleanupKeepList): Promise<UnneededDiskItem[]> {
    if (toKeep === 'all') return []
    const states = (await this.#init.driver.keepStates('all')) ?? []
    return states
      .filter(each => !toKeep.includes(each.generation))
      .map(each => ({
        ...convertOldStateToDiskItem(each),
        generation: each.generation,
        ...(each.isUnique && { bytes: 0, isSetAside: true })
      }))
  }

  /**
   * Removes an unneeded bundle or file.
   * @returns the reason why the item could not be removed, or undefined on success
   */
  async #remove({ kind, name }: UnneededDiskItem): Promise<string | undefined> {
    const { bundles, paths, log } = this.#init
    try {
      if (kind === 'bundle') await bundles.remove(name)
      if (kind === 'file') await removeDirectory(join(paths.root, name))
      return undefined
    } catch (thrown) {
      log.warn({ kind, name }, `an unneeded ${kind} could not be removed: ${messageOf(thrown)}`)
      return messageOf(thrown)
    }
  }

  /**
   * Asks the host process to remove old states.
   * @returns a function that takes a state and returns why its removal failed, or undefined if the state was removed
   */
  async #removeStates({
    states: toKeep,
    isAsked
  }: CleanupKeepList): Promise<(each: UnneededDiskItem) => string | undefined> {
    const states = await this.#init.driver.keepStates(toKeep, isAsked)
    if (states !== undefined) this.#init.onStates(states)
    const left = new Set<number | undefined>(states?.map(each => each.generation))
    return ({ generation }) =>
      states === undefined || left.has(generation) ? 'the host process did not remove it' : undefined
  }

  async #cleanNow(keep: CleanupKeepList): Promise<CleanupResult> {
    this.#neededAgain = new Set()
    const found = await this.preview(keep)
    await this.#writeUnneededSince(found.later, this.#init.wallMs())
    const removed: UnneededDiskItem[] = []
    const failed: Array<CleanupResult['failed'][number]> = []
    const findStateFailure = await this.#removeStates(keep)
    for (const each of found.removed) {
      if (each.kind === 'bundle' && this.#neededAgain.has(each.name)) continue
      const cause = each.kind === 'state' ? findStateFailure(each) : await this.#remove(each)
      if (cause === undefined) removed.push(each)
      else failed.push({ ...each, cause })
    }
    if (removed.length > 0) {
      const bytes = removed.reduce((sum, each) => sum + each.bytes, 0)
      this.#init.log.info({ bytes, removed: removed.map(each => `${each.kind} ${each.name}`) }, 'removed unused data')
    }
    return { removed, later: found.later, failed }
  }

  async #readUnneededSince(): Promise<ReadonlyMap<string, number>> {
    const parsed = maybeParseJson(await readFile(this.#unneededFile, 'utf8').catch(() => '[]'))
    return new Map(Array.isArray(parsed) ? (parsed as unknown[]).filter(isUnneededSinceEntry) : [])
  }

  /** Updates the file that records since when each bundle has been unused. Adds newly unused bundles, and removes bundles that are needed again. */
  async #writeUnneededSince(found: readonly DiskItem[], nowMs: number): Promise<void> {
    const known = await this.#readUnneededSince()
    const entries = found.filter(({ kind }) => kind === 'bundle').map(({ name }) => [name, known.get(name) ?? nowMs])
    await replaceFileAtomically(this.#unneededFile, JSON.stringify(entries), 0o600)
  }
}

/** Converts an old state to a disk item whose name gives the version and the date. */
export function convertOldStateToDiskItem({ version, sinceMs, bytes }: OldStateBackup): DiskItem {
  return { kind: 'state', name: `version ${version}, left at ${new Date(sinceMs).toISOString()}`, bytes }
}

/** Returns the size of a file, or the total size of a folder. Returns 0 for a missing path, and for a folder with too many files to scan. */
export async function measurePathBytes(path: string): Promise<number> {
  const found = await lstat(path).catch(() => undefined)
  if (found?.isDirectory() !== true) return found?.size ?? 0
  return (await measureFolderBytesWithinBudget(path, { left: 100_000 })) ?? 0
}

/**
 * Returns the time of the last change in a folder. Looks two levels deep, which is enough for temporary folders. Returns undefined if the
 * path does not exist.
 */
async function lastWrittenMs(path: string, depth = 2): Promise<number | undefined> {
  const found = await lstat(path).catch(() => undefined)
  if (found === undefined) return undefined
  if (!found.isDirectory() || depth === 0) return found.mtimeMs
  const inside = await Promise.all(
    (await listMatchingPaths(path, () => true)).map(each => lastWrittenMs(each, depth - 1))
  )
  return Math.max(found.mtimeMs, ...inside.filter(each => each !== undefined))
}

export async function listMatchingPaths(
  folder: string,
  isWanted: (name: string) => boolean
): Promise<readonly string[]> {
  const names = (await readdir(folder).catch(ignoreMissingFile)) ?? []
  return names.filter(isWanted).map(name => join(folder, name))
}

function isUnneededSinceEntry(value: unknown): value is [string, number] {
  return Array.isArray(value) && typeof value[0] === 'string' && typeof value[1] === 'number'
}
