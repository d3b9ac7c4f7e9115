import type { Now } from '../now.js'
import { toCountedPeer, type Viewpoint } from './counted-peer.js'
import type { RosterEntry } from './entry.js'
import type { SortedList } from './sorted-list.js'
import { Tally, type RosterQuery } from './tally.js'

/**
 * A cached query result is dropped if it is not read for this long. Rebuilding a result scans all peers. With a shorter period, other peers
 * could force frequent rebuilds.
 */
const unreadMsMax = 15 * 60_000

interface Kept {
  readonly tally: Pick<Tally<unknown>, 'update'> & { readonly question: Pick<RosterQuery<unknown>, 'parameter'> }
  readMonoMs: number
  /** Whether the query result was read since the last call of `watchReads`. */
  isWatched: boolean
}

/** The cached results of recent queries about other peers. The results are valid for one `Viewpoint`. */
export class Tallies {
  readonly viewpoint: Viewpoint
  readonly #kept = new Map<string, Kept>()
  #hasChanged = true

  constructor(viewpoint: Viewpoint) {
    this.viewpoint = viewpoint
  }

  /** Whether a query result has changed that was read since the last call of `watchReads`. */
  get hasChanged(): boolean {
    return this.#hasChanged
  }

  /** Resets the tracking of which query results were read, and drops long-unused results. Call this before the lifecycle rules run. */
  watchReads({ monoMs }: Now): void {
    this.#hasChanged = false
    for (const [id, kept] of this.#kept) {
      if (!kept.isWatched && monoMs - kept.readMonoMs > unreadMsMax) this.#kept.delete(id)
      kept.isWatched = false
    }
  }

  /** Returns the result of a query. Scans `entries` only if the result is not cached. */
  answer<Item>(
    question: RosterQuery<Item>,
    entries: Iterable<RosterEntry>,
    now: Now
  ): ReadonlyMap<string, SortedList<Item>> {
    const id = `${question.name} ${question.version}`
    let kept = this.#kept.get(id)
    if (kept === undefined || kept.tally.question.parameter !== question.parameter) {
      if (kept?.isWatched === true) this.#hasChanged = true
      kept = { tally: new Tally(question), readMonoMs: now.monoMs, isWatched: true }
      for (const entry of entries) kept.tally.update(undefined, toCountedPeer(this.viewpoint, entry, now))
      this.#kept.set(id, kept)
    }
    kept.readMonoMs = now.monoMs
    kept.isWatched = true
    return (kept.tally as Tally<Item>).lists
  }

  /**
   * Updates all cached query results after one peer has changed. `before` is that peer's previous entry, and `then` is the time of the
   * previous update.
   */
  update(before: RosterEntry | undefined, then: Now, after: RosterEntry | undefined, now: Now): void {
    if (this.#kept.size === 0) return
    const was = toCountedPeer(this.viewpoint, before, then)
    const is = toCountedPeer(this.viewpoint, after, now)
    for (const { tally, isWatched } of this.#kept.values())
      if (tally.update(was, is) && isWatched) this.#hasChanged = true
  }
}
