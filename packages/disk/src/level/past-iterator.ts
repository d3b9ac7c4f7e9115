import type { Moment, KeySpan } from './old-values.js'

export type LevelEntry = [key: Buffer, value: Buffer]

export interface LevelIterator {
  /** Returns at most `count` further entries. Only an empty list means the end. */
  nextv(count: number): Promise<LevelEntry[]>
  close(): Promise<void>
}

/** The options of Level's iterators that select entries. */
export interface LevelKeyRange {
  readonly gt?: Buffer
  readonly gte?: Buffer
  readonly lt?: Buffer
  readonly lte?: Buffer
  readonly reverse?: boolean
  readonly limit?: number
}

/** Shows a range as it was at an earlier moment, by laying the old values over the present entries, page by page. */
export class PastIterator implements LevelIterator {
  readonly #present: LevelIterator
  readonly #moment: Moment
  readonly #reverse: boolean
  /** The keys that the iterator has not passed yet. */
  #rest: KeySpan
  #left: number
  /** The present entries that were read but not passed yet, in reverse order. */
  #ahead: Array<[key: string, entry: LevelEntry]> = []
  #hasPresentEnded = false

  /** @param present iterates over the same range, without a limit */
  constructor(
    present: LevelIterator,
    moment: Moment,
    { gt, gte, lt, lte, reverse = false, limit = -1 }: LevelKeyRange
  ) {
    this.#present = present
    this.#moment = moment
    this.#reverse = reverse
    this.#rest = {
      from: gte?.toString('latin1') ?? (gt === undefined ? '' : toNextKey(gt.toString('latin1'))),
      to: lte === undefined ? lt?.toString('latin1') : toNextKey(lte.toString('latin1'))
    }
    this.#left = limit < 0 ? Infinity : limit
  }

  /** @throws CallError Busy if the moment has expired */
  async nextv(count: number): Promise<LevelEntry[]> {
    const wanted = Math.min(Math.max(count, 1), this.#left)
    const found: LevelEntry[] = []
    for (let mayHaveMore = wanted > 0; mayHaveMore && found.length === 0;) {
      if (this.#ahead.length === 0 && !this.#hasPresentEnded) {
        const page = await this.#present.nextv(Math.max(wanted, pageEntriesMin))
        this.#ahead = page.reverse().map(entry => [entry[0].toString('latin1'), entry])
        this.#hasPresentEnded = page.length === 0
      }
      this.#moment.assertReadable()
      mayHaveMore = this.#mergePage(found, wanted)
    }
    this.#left -= found.length
    return found
  }

  close(): Promise<void> {
    return this.#present.close()
  }

  /** Fills `found` from the entries ahead and from one page of old values. Returns false if no key was left. */
  #mergePage(found: LevelEntry[], wanted: number): boolean {
    const [reverse, pageEnd, count] = [this.#reverse, this.#ahead[0]?.[0], Math.max(wanted, pageEntriesMin)]
    const { from, to } = this.#rest
    const page = pageEnd === undefined ? this.#rest : reverse ? { from: pageEnd, to } : { from, to: toNextKey(pageEnd) }
    const changed = this.#moment.listKeys(page, reverse, count)
    let last: string | undefined
    // Stop after a full list of changed keys, because further ones may precede the next present entry.
    for (let at = 0; at < count && found.length < wanted;) {
      const [old, present] = [changed[at], this.#ahead.at(-1)]
      if (present !== undefined && (old === undefined || (reverse ? present[0] > old : present[0] < old))) {
        last = present[0]
        found.push(present[1])
      } else if (old !== undefined) {
        last = old
        at++
        const value = this.#moment.find(old)
        if (value) found.push([Buffer.from(old, 'latin1'), value])
      } else break
      if (present?.[0] === last) this.#ahead.pop()
    }
    if (last !== undefined) this.#rest = reverse ? { from, to: last } : { from: toNextKey(last), to }
    return last !== undefined
  }
}

/** A query may want one entry, and have to skip thousands that were added after it began. */
const pageEntriesMin = 32

function toNextKey(key: string): string {
  return `${key}\0`
}
