import type { EntrySource } from './access.js'
import type { ByteKey, KeyRange } from './layer.js'

/** A source of a query's result, besides the state and the headers. */
export type QueryInput = 'caller' | 'members' | 'peers' | 'random' | 'time'

/**
 * Records what one run of a watched query reads. It gets database keys, so it covers the states of all simulation objects that take part.
 */
export class ReadSet {
  readonly keys = new Set<ByteKey>()
  /** Names in lower case, including those that the request lacks. */
  readonly headers = new Set<string>()
  readonly inputs = new Set<QueryInput>()
  readonly #scans = new Map<EntrySource, KeyRange>()

  /** The part of each range that the query has read. */
  get ranges(): readonly KeyRange[] {
    return [...this.#scans.values()]
  }

  addHeader(name: string): void {
    this.headers.add(name)
  }

  /** Records how far the query reads a range. So a write to an old message does not rerun a query for the newest ten. */
  trackScan(source: EntrySource, range: KeyRange, reverse: boolean): EntrySource {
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
