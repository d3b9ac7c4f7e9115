import type { EntryChunkIterator } from './access.js'
import type { ByteKey, ByteKeyRange } from './write-layer.js'

/** Something on which a query's result can depend, besides the state and the HTTP headers. */
export type QueryDependency = 'caller' | 'members' | 'peers' | 'random' | 'time'

/**
 * Records what one run of a watched query reads. It records full database keys, so it also covers the states of the simulation objects that
 * the query passes through.
 */
export class QueryReadSet {
  readonly keys = new Set<ByteKey>()
  /** The lower-case names of the HTTP headers that the query has read, including headers that the request does not have. */
  readonly headers = new Set<string>()
  readonly inputs = new Set<QueryDependency>()
  readonly #scans = new Map<EntryChunkIterator, ByteKeyRange>()

  /** The part of each range that the query has read. */
  get ranges(): readonly ByteKeyRange[] {
    return [...this.#scans.values()]
  }

  addHeader(name: string): void {
    this.headers.add(name)
  }

  /**
   * Wraps an iterator, and records which part of the range the query actually reads. For example, a query that reads only the ten newest
   * messages then need not run again when an old message changes.
   */
  trackScan(source: EntryChunkIterator, range: ByteKeyRange, reverse: boolean): EntryChunkIterator {
    return {
      next: async count => {
        const entries = await source.next(count)
        const last = entries.at(-1)?.[0]
        if (last === undefined) this.#scans.set(source, range)
        else if (reverse) this.#scans.set(source, { ...range, lower: last, lowerInside: true })
        else this.#scans.set(source, { ...range, upper: last, upperInside: true })
        return entries
      },
      close: () => source.close()
    }
  }
}
