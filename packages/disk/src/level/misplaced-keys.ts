// Finds the keys that an open snapshot has left in a dangerous place (see native-snapshots.ts). LevelDB reads the first version of a key
// that it finds, level by level. So a key is *misplaced* if an older version lies above the newest one. It is also misplaced if an older
// version lies in the next table of the same level, because a compaction can separate the two.

import type { DamageErrorFactory, LevelManifest } from './manifest.js'
import { loadTableVersions, type StoredVersion } from './table.js'

/** Keys with one character per byte. */
export interface MisplacedKeys {
  /** The keys whose newest version is a value. An iterator finds that value, and no compaction drops it. */
  readonly present: readonly string[]
  /** The keys whose newest version is a deletion. A compaction can drop that deletion, and keep an older value. */
  readonly deleted: readonly string[]
}

/**
 * Reads the keys of all tables, and holds one table of each level in memory. It ignores the logs.
 * @throws the error that `damaged` creates, and ENOENT if another process has deleted a table
 */
export async function findMisplacedKeys(
  directory: string,
  manifest: LevelManifest,
  damaged: DamageErrorFactory
): Promise<MisplacedKeys> {
  const runs = listSortedRuns(manifest).map(
    tables => new SortedRun(tables, table => loadTableVersions(directory, table, damaged))
  )
  for (const run of runs) await run.loadNextTable()
  const found = { present: [] as string[], deleted: [] as string[] }
  for (let key = findLeastKey(runs); key !== undefined; key = findLeastKey(runs)) {
    let newest: StoredVersion | undefined
    let isMisplaced = false
    for (const run of runs) {
      const first = run.current
      if (first?.key !== key) continue
      let isSplit = false
      while (run.isAt(key)) {
        if (run.advance()) continue
        await run.loadNextTable()
        isSplit ||= run.isAt(key)
      }
      if (newest !== undefined && first.sequence < newest.sequence) continue
      isMisplaced = isSplit || newest !== undefined
      newest = first
    }
    if (isMisplaced) found[newest?.isDeletion === true ? 'deleted' : 'present'].push(key)
  }
  return found
}

/** Lists the tables in the order in which LevelDB searches them: each table of level 0 by itself, the newest first, and then each level. */
function listSortedRuns({ places }: LevelManifest): number[][] {
  const tables = [...places].map(([number, place]) => ({ number, ...place }))
  const levels = Map.groupBy(
    tables.sort((a, b) => a.level - b.level || (a.level === 0 ? b.number - a.number : compare(a.first, b.first))),
    each => (each.level === 0 ? -each.number : each.level)
  )
  return [...levels.values()].map(level => level.map(each => each.number))
}

/** Compares two keys as tables store them. Their last eight bytes hold a sequence number, and the newer version comes first. */
function compare(a: Buffer, b: Buffer): number {
  const toSequence = (key: Buffer): bigint => key.readBigUInt64LE(key.length - 8)
  return a.subarray(0, -8).compare(b.subarray(0, -8)) || Number(toSequence(b) - toSequence(a))
}

function findLeastKey(runs: readonly SortedRun[]): string | undefined {
  let least: string | undefined
  for (const { current } of runs)
    if (current !== undefined && (least === undefined || current.key < least)) least = current.key
  return least
}

/** A cursor over tables whose keys follow each other. */
class SortedRun {
  readonly #tables: number[]
  readonly #load: (table: number) => Promise<readonly StoredVersion[]>
  #versions: readonly StoredVersion[] = []
  #at = 0

  constructor(tables: number[], load: (table: number) => Promise<readonly StoredVersion[]>) {
    this.#tables = tables
    this.#load = load
  }

  get current(): StoredVersion | undefined {
    return this.#versions[this.#at]
  }

  isAt(key: string): boolean {
    return this.current?.key === key
  }

  /** Returns false at the end of a table. */
  advance(): boolean {
    return ++this.#at < this.#versions.length
  }

  async loadNextTable(): Promise<void> {
    const table = this.#tables.shift()
    this.#versions = table === undefined ? [] : await this.#load(table)
    this.#at = 0
  }
}
