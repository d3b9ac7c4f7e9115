import { readFile, stat } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { unlessMissing } from '@instar/core'
import { readManifest, type Damaged } from '../level-log/current.js'
import { scanTable } from './check-table.js'

// This module verifies the checksums of LevelDB's tables before the database is opened. Tables never change after they are written, so each
// file is checked only once.
//
// LevelDB would verify checksums only with the option `verify_checksums`, which the package classic-level does not set. Without a check,
// one changed byte would give a wrong answer. The next compaction would even store that byte with a valid checksum.

/** How much data a table check has read. Both counts are 0 if all tables had already been checked. */
export interface TablesRead {
  readonly tables: number
  readonly bytes: number
}

interface LookInit {
  readonly directory: string
  /** Returns the error for a damaged table. */
  readonly damaged: Damaged
  readonly signal?: AbortSignal | undefined
  /** Awaited after each slice of the check, with the time that the slice took. Default: wait for the next turn of the event loop. */
  readonly pause?: (tookMs: number) => Promise<void>
}

/** Checks the tables of databases, and remembers which of them are undamaged. */
export class TableVerifier {
  /** Maps the path of each checked file to its inode, size and modification time, which reveal whether the file was replaced. */
  readonly #whole = new Map<string, string>()

  /**
   * Checks the tables of a database that were not checked before. Another process can have the database open and change it at the same
   * time.
   *
   * @throws the error that `damaged` creates, and the signal's reason
   */
  async look(init: LookInit): Promise<TablesRead> {
    const { directory, damaged, signal } = init
    const read = { tables: 0, bytes: 0 }
    const seen = new Set<string>()
    for (const [number, size] of await liveTables(directory, damaged)) {
      signal?.throwIfAborted()
      const path = join(directory, `${String(number).padStart(6, '0')}.ldb`)
      const found = await stat(path, { bigint: true }).catch(unlessMissing)
      const same = found && `${found.ino} ${found.size} ${found.mtimeNs}`
      seen.add(path)
      if (same !== undefined && this.#whole.get(path) === same) continue
      const bytes = await readFile(path).catch(unlessMissing)
      if (bytes === undefined || same === undefined) {
        // Skip a missing table if the manifest no longer lists it, because a compaction has replaced it.
        if (!(await liveTables(directory, damaged)).has(number)) continue
        throw damaged(path, 'it is missing')
      }
      if (bytes.length !== size) throw damaged(path, `it has ${bytes.length} bytes, and not ${size}`)
      const flaw = await flawOf(bytes, init)
      if (flaw !== undefined) throw damaged(path, flaw)
      this.#whole.set(path, same)
      read.tables++
      read.bytes += size
    }
    this.#forget(directory, seen)
    return read
  }

  /** Forgets deleted tables. Otherwise the map would grow as long as the peer runs. */
  #forget(directory: string, seen: ReadonlySet<string>): void {
    for (const path of this.#whole.keys())
      if (dirname(path) === join(directory) && !seen.has(path)) this.#whole.delete(path)
  }
}

async function liveTables(directory: string, damaged: Damaged): Promise<ReadonlyMap<number, number>> {
  return (await readManifest(directory, damaged))?.tables ?? new Map<number, number>()
}

async function flawOf(bytes: Buffer, { signal, pause = () => setImmediate() }: LookInit): Promise<string | undefined> {
  const looking = scanTable(bytes)
  for (;;) {
    const begun = performance.now()
    const { done, value } = looking.next()
    if (done === true) return value
    await pause(performance.now() - begun)
    signal?.throwIfAborted()
  }
}
