import type { Database } from '@instar/disk/level'
import { sizeOnDisk } from '../state/database.js'
import type { ByteKey } from '../state/layer.js'
import { afterPrefix } from '../state/view.js'
import type { Cursor } from './cursor.js'
import type { BuildState } from '../host-types.js'

const lookEveryMs = 250

/** Estimates the progress of a state conversion from sizes on disk, because the total number of entries is unknown. */
export class BuildGauge {
  readonly #db: Database
  readonly #sources: readonly ByteKey[]
  readonly #begunMs = performance.now()
  #lookedMs = -Infinity
  #share: number | undefined

  /** @param sources key prefixes of the states that are converted */
  constructor(db: Database, sources: readonly ByteKey[]) {
    this.#db = db
    this.#sources = sources
  }

  /** Returns the current estimate. It reads the sizes at most every 250 ms. */
  async look(cursor: Cursor): Promise<Pick<BuildState, 'share' | 'leftMs'>> {
    if (cursor.source === undefined) return { share: 1, leftMs: 0 }
    const now = performance.now()
    if (now - this.#lookedMs >= lookEveryMs) {
      this.#lookedMs = now
      this.#share = await this.#shareDone(cursor)
    }
    if (this.#share === undefined || this.#share === 0) return {}
    return { share: this.#share, leftMs: Math.round(((now - this.#begunMs) * (1 - this.#share)) / this.#share) }
  }

  async #shareDone({ source, last }: Cursor): Promise<number | undefined> {
    const under = source === undefined ? this.#sources.length : this.#sources.indexOf(source)
    const sizes = await Promise.all(this.#sources.map(each => sizeOnDisk(this.#db, each, afterPrefix(each))))
    const total = sum(sizes)
    if (total === 0) return undefined
    const here = source === undefined || last === undefined ? 0 : await sizeOnDisk(this.#db, source, last)
    return Math.min(1, (sum(sizes.slice(0, under)) + here) / total)
  }
}

function sum(values: readonly number[]): number {
  return values.reduce((all, each) => all + each, 0)
}
