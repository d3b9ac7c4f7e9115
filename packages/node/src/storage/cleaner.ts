import { lstat, readdir, readFile } from 'node:fs/promises'
import { basename, join, relative } from 'node:path'
import { messageOf, unlessMissing, type OldState, maybeParseJson } from '@instar/core'
import { removeDirectory, replaceFile, sizeWithin, type DataPaths, type ScratchFolder } from '@instar/disk'
import type { Driver } from '@instar/driver'
import type { BundleStore } from '@instar/network/store'
import type { Logger } from 'pino'

/** A bundle, an old state or a file on the disk of this peer. */
export interface Found {
  readonly kind: 'bundle' | 'state' | 'file'
  /** One of these: the id of a bundle, the version and date of an old state, or the path of a file in the data directory. */
  readonly name: string
  readonly bytes: number
}

/** A bundle, state or file that this peer does not need any more. */
export interface LeftOver extends Found {
  /** The generation number of the state. Set only for kind `state`. */
  readonly generation?: number
  /** True if the state is set aside instead of deleted. That frees no space. */
  readonly isSetAside?: boolean
  /** The earliest wall-clock time at which the item may be removed. Absent if it can be removed now. */
  readonly fromMs?: number
}

export interface Cleaning {
  readonly removed: readonly LeftOver[]
  /** Data that is no longer needed, but is kept until it is old enough. */
  readonly later: readonly LeftOver[]
  /** Data that is no longer needed, but could not be removed. */
  readonly failed: ReadonlyArray<LeftOver & { readonly cause: string }>
}

/** The bundles and states that the core still needs. All others can be removed. */
export interface Keep {
  readonly bundles: readonly string[] | 'all'
  readonly states: readonly number[] | 'all'
  /** Whether an operator requested this cleanup. If so, unused data is kept for only an hour instead of a day. */
  readonly isAsked: boolean
}

export interface CleanerInit {
  readonly bundles: BundleStore
  readonly driver: Pick<Driver, 'keepStates'>
  readonly paths: Pick<DataPaths, 'root' | 'bundles' | 'state'>
  readonly scratch: ScratchFolder
  readonly wallMs: () => number
  readonly log: Pick<Logger, 'info' | 'warn'>
  /** Returns the bundles whose assets open browser tabs may still load. The cleaner keeps these bundles, although the core does not need them. */
  readonly neededByPages: () => readonly string[]
  /** Runs after every cleanup, and receives the old states that still exist. */
  readonly onStates: (states: readonly OldState[]) => void
}

/** An unused bundle is kept for a day (§14). A new version may need the bundle again, or a peer that was offline may still request it. */
const retentionMs = 86_400_000
/** A temporary file older than this is considered abandoned. Such files are normally renamed within seconds. */
const asideMsMax = 86_400_000
/** A cleanup requested by an operator keeps data younger than this. A recent bundle may belong to a publication in progress. */
const youngMs = 3_600_000

/**
 * Removes unused bundles and old states, and temporary files left by killed processes. The core decides which bundles and states to keep.
 * The host process removes the states, because no other process opens their database.
 */
export class Cleaner {
  readonly #init: CleanerInit
  /**
   * The path of the file that stores when each bundle became unused, so that a restart does not reset the retention period. Losing the file
   * only delays the removal of bundles.
   */
  readonly #unneededFile: string
  #neededAgain = new Set<string>()
  #waiting: Array<(cleaning: Cleaning) => void> = []

  constructor(init: CleanerInit) {
    this.#init = init
    this.#unneededFile = join(init.paths.bundles, '.unneeded')
  }

  /**
   * Removes all data that is old enough and not in `keep`. Bundles passed to {@link wanted} during the cleanup are kept too. Never rejects:
   * the next cleanup retries any failed removal.
   */
  async clean(keep: Keep): Promise<Cleaning> {
    const waiters = keep.isAsked ? this.#waiting : []
    if (keep.isAsked) this.#waiting = []
    const cleaning = await this.#cleanNow(keep).catch((thrown: unknown): Cleaning => {
      this.#init.log.warn({ err: thrown }, 'the data directory could not be cleaned')
      const everything = { kind: 'file', name: '.', bytes: 0, cause: messageOf(thrown) } as const
      return { removed: [], later: [], failed: [everything] }
    })
    for (const resolve of waiters) resolve(cleaning)
    return cleaning
  }

  /** Returns what {@link clean} would remove now, and removes nothing. */
  async preview(keep: Keep): Promise<Cleaning> {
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
  nextAsked(): Promise<Cleaning> {
    return new Promise(resolve => this.#waiting.push(resolve))
  }

  /** Marks a bundle as needed again, so that a cleanup in progress does not remove it. */
  wanted(bundle: string): void {
    this.#neededAgain.add(bundle)
  }

  #fromTime(fromMs: number): Pick<LeftOver, 'fromMs'> {
    return fromMs <= this.#init.wallMs() ? {} : { fromMs }
  }

  async #unneededBundles({ bundles: toKeep, isAsked }: Keep): Promise<LeftOver[]> {
    const { bundles, wallMs } = this.#init
    if (toKeep === 'all') return []
    const needed = new Set([...toKeep, ...this.#init.neededByPages()])
    const known = await this.#unneededSince()
    const found: LeftOver[] = []
    for (const bundle of await bundles.onDisk()) {
      if (needed.has(bundle)) continue
      const folder = bundles.folderOf(bundle)
      // Setting the clock back can delay the removal of a bundle, but never causes an early removal.
      const fromMs = isAsked ? (await lastWrittenMs(folder)) + youngMs : (known.get(bundle) ?? wallMs()) + retentionMs
      found.push({ kind: 'bundle', name: bundle, bytes: await bytesAt(folder), ...this.#fromTime(fromMs) })
    }
    return found
  }

  async #leftoverFiles({ isAsked }: Keep): Promise<LeftOver[]> {
    const { paths, scratch } = this.#init
    const found: LeftOver[] = []
    const add = async (path: string, fromMs: number): Promise<void> =>
      void found.push({
        kind: 'file',
        name: relative(paths.root, path),
        bytes: await bytesAt(path),
        ...this.#fromTime(fromMs)
      })
    const isAside = (name: string): boolean => name.endsWith('.new') || name === `${basename(paths.state)}.warm-up`
    for (const path of await pathsIn(paths.root, isAside))
      await add(path, (await lastWrittenMs(path)) + (isAsked ? youngMs : asideMsMax))
    // Rehearsal folders need no minimum age, because the peer knows exactly which folders are in use.
    for (const path of await pathsIn(scratch.directory, name => !scratch.isInUse(name))) await add(path, 0)
    return found
  }

  async #unneededStates({ states: toKeep }: Keep): Promise<LeftOver[]> {
    if (toKeep === 'all') return []
    const states = (await this.#init.driver.keepStates('all')) ?? []
    return states
      .filter(each => !toKeep.includes(each.generation))
      .map(each => ({
        ...toFound(each),
        generation: each.generation,
        ...(each.isUnique && { bytes: 0, isSetAside: true })
      }))
  }

  /**
   * Removes an unneeded bundle or file.
   * @returns the reason why the item could not be removed, or undefined on success
   */
  async #remove({ kind, name }: LeftOver): Promise<string | undefined> {
    const { bundles, paths, log } = this.#init
    try {
      if (kind === 'bundle') {
        if (this.#neededAgain.has(name)) return 'it is needed again'
        await bundles.remove(name)
      }
      if (kind === 'file') await removeDirectory(join(paths.root, name))
      return undefined
    } catch (thrown) {
      log.warn({ kind, name }, `an unneeded ${kind} could not be removed: ${messageOf(thrown)}`)
      return messageOf(thrown)
    }
  }

  /**
   * Asks the host process to remove old states. @returns a function that, for each state, says why its removal failed (undefined on
   * success)
   */
  async #removeStates({ states: toKeep, isAsked }: Keep): Promise<(each: LeftOver) => string | undefined> {
    const states = await this.#init.driver.keepStates(toKeep, isAsked)
    if (states !== undefined) this.#init.onStates(states)
    const left = new Set<number | undefined>(states?.map(each => each.generation))
    return ({ generation }) =>
      states === undefined || left.has(generation) ? 'the host process did not remove it' : undefined
  }

  async #cleanNow(keep: Keep): Promise<Cleaning> {
    this.#neededAgain = new Set()
    const found = await this.preview(keep)
    await this.#rememberUnneeded(found.later, this.#init.wallMs())
    const removed: LeftOver[] = []
    const failed: Array<Cleaning['failed'][number]> = []
    const ofState = await this.#removeStates(keep)
    for (const each of found.removed) {
      const cause = each.kind === 'state' ? ofState(each) : await this.#remove(each)
      if (cause === undefined) removed.push(each)
      else failed.push({ ...each, cause })
    }
    if (removed.length > 0) {
      const bytes = removed.reduce((sum, each) => sum + each.bytes, 0)
      this.#init.log.info({ bytes, removed: removed.map(each => `${each.kind} ${each.name}`) }, 'removed unused data')
    }
    return { removed, later: found.later, failed }
  }

  async #unneededSince(): Promise<ReadonlyMap<string, number>> {
    const parsed = maybeParseJson(await readFile(this.#unneededFile, 'utf8').catch(() => '[]'))
    return new Map(Array.isArray(parsed) ? (parsed as unknown[]).filter(isEntry) : [])
  }

  /** Adds newly unused bundles to the file, and drops bundles that are needed again. */
  async #rememberUnneeded(found: readonly Found[], nowMs: number): Promise<void> {
    const known = await this.#unneededSince()
    const entries = found.filter(({ kind }) => kind === 'bundle').map(({ name }) => [name, known.get(name) ?? nowMs])
    await replaceFile(this.#unneededFile, JSON.stringify(entries), 0o600)
  }
}

/** Converts an old state to a disk item whose name gives the version and the date. */
export function toFound({ version, sinceMs, bytes }: OldState): Found {
  return { kind: 'state', name: `version ${version}, left at ${new Date(sinceMs).toISOString()}`, bytes }
}

/** Returns the size of a file, or the total size of a folder. Returns 0 for a missing path, and for a folder with too many files to scan. */
export async function bytesAt(path: string): Promise<number> {
  const found = await lstat(path).catch(() => undefined)
  if (found?.isDirectory() !== true) return found?.size ?? 0
  return (await sizeWithin(path, { left: 100_000 })) ?? 0
}

/**
 * Returns the time of the last change in a folder. Looks two levels deep, which is enough for temporary folders. Infinity if the folder
 * does not exist.
 */
async function lastWrittenMs(path: string, depth = 2): Promise<number> {
  const found = await lstat(path).catch(() => undefined)
  if (found === undefined) return Infinity
  if (!found.isDirectory() || depth === 0) return found.mtimeMs
  const inside = await Promise.all((await pathsIn(path, () => true)).map(each => lastWrittenMs(each, depth - 1)))
  return Math.max(found.mtimeMs, ...inside.filter(Number.isFinite))
}

export async function pathsIn(folder: string, isWanted: (name: string) => boolean): Promise<readonly string[]> {
  const names = (await readdir(folder).catch(unlessMissing)) ?? []
  return names.filter(isWanted).map(name => join(folder, name))
}

function isEntry(value: unknown): value is [string, number] {
  return Array.isArray(value) && typeof value[0] === 'string' && typeof value[1] === 'number'
}
