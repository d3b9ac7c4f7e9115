import { estimateRangeBytesOnDisk, type StateDatabase } from '../state/database.js'
import type { ByteKey } from '../state/write-layer.js'
import { toPrefixUpperBound } from '../state/view.js'
import type { ConversionCursor } from './cursor.js'
import type { StateBuildProgress } from '../host-types.js'

const pollIntervalMs = 250

/** Estimates the progress of a state conversion from sizes on disk, because the total number of entries is unknown. */
export class BuildProgressEstimator {
  readonly #db: StateDatabase
  readonly #sources: readonly ByteKey[]
  readonly #begunMs = performance.now()
  #polledAtMs = -Infinity
  #share: number | undefined

  /** @param sources key prefixes of the states that are converted */
  constructor(db: StateDatabase, sources: readonly ByteKey[]) {
    this.#db = db
    this.#sources = sources
  }

  /** Returns the current estimate. It reads the sizes at most every 250 ms. */
  async estimate(cursor: ConversionCursor): Promise<Pick<StateBuildProgress, 'share' | 'leftMs'>> {
    if (cursor.source === undefined) return { share: 1, leftMs: 0 }
    const now = performance.now()
    if (now - this.#polledAtMs >= pollIntervalMs) {
      this.#polledAtMs = now
      this.#share = await this.#measureShareDone(cursor)
    }
    if (this.#share === undefined || this.#share === 0) return {}
    return { share: this.#share, leftMs: Math.round(((now - this.#begunMs) * (1 - this.#share)) / this.#share) }
  }

  async #measureShareDone({ source, last }: ConversionCursor): Promise<number | undefined> {
    const under = source === undefined ? this.#sources.length : this.#sources.indexOf(source)
    const sizes = await Promise.all(
      this.#sources.map(each => estimateRangeBytesOnDisk(this.#db, each, toPrefixUpperBound(each)))
    )
    const total = sum(sizes)
    if (total === 0) return undefined
    const here = source === undefined || last === undefined ? 0 : await estimateRangeBytesOnDisk(this.#db, source, last)
    return Math.min(1, (sum(sizes.slice(0, under)) + here) / total)
  }
}

function sum(values: readonly number[]): number {
  return values.reduce((all, each) => all + each, 0)
}
