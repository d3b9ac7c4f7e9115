import { existsSync } from 'node:fs'
import { measureFolderBytesWithinBudget } from '@instar/disk'
import { dataFolderOf } from '@instar/driver/files'
import type { Logger } from 'pino'

export interface StateSizeMeterInit {
  readonly directory: string
  /** Lists the directories of the volumes that belong to the state of a program. */
  readonly volumes?: () => readonly string[]
  readonly log: Pick<Logger, 'warn'>
  /** Returns monotonic milliseconds. */
  readonly now: () => number
  /** The maximum age of the cached size. After that, `bytes` starts a new measurement. */
  readonly everyMs?: number
  /** The maximum number of files to scan. A state with more files would take too long to measure, so its size is undefined. */
  readonly filesMax?: number
}

/**
 * Measures how much disk space the state uses, including files of the service. An upgrade may need as much free space again, because it
 * builds a second state.
 */
export class StateSizeMeter {
  readonly #init: StateSizeMeterInit
  readonly #everyMs: number
  readonly #filesMax: number
  #last: number | undefined
  #measuredAt = -Infinity
  #measuring: Promise<void> | undefined

  constructor(init: StateSizeMeterInit) {
    this.#init = init
    this.#everyMs = init.everyMs ?? 60_000
    this.#filesMax = init.filesMax ?? 100_000
  }

  /** Returns the cached size, and refreshes a stale value in the background. Undefined until the first measurement finishes. */
  bytes(): number | undefined {
    if (this.#measuring === undefined && this.#init.now() - this.#measuredAt >= this.#everyMs)
      this.#measuring = this.#measure()
    return this.#last
  }

  /** Resolves when the measurement in progress has finished. */
  async waitForMeasurement(): Promise<void> {
    return this.#measuring
  }

  /** Measures the size now. Resolves with undefined if there are too many files. Rejects if they cannot be read. */
  async measureNow(): Promise<number | undefined> {
    const [{ directory }, data] = [this.#init, dataFolderOf(this.#init.directory)]
    // If the state has a program's data folder, measure only that folder, so that the program's snapshots are not counted.
    const folders = [existsSync(data) ? data : directory, ...(this.#init.volumes?.() ?? []).map(dataFolderOf)]
    const budget = { left: this.#filesMax }
    let bytes = 0
    for (const folder of folders) {
      const size = await measureFolderBytesWithinBudget(folder, budget)
      if (size === undefined) return undefined
      bytes += size
    }
    return bytes
  }

  async #measure(): Promise<void> {
    try {
      this.#last = await this.measureNow()
    } catch (error) {
      this.#last = undefined
      this.#init.log.warn({ err: error }, 'could not measure the size of the state')
    }
    this.#measuredAt = this.#init.now()
    this.#measuring = undefined
  }
}
