/**
 * Tracks the deadlines of all entries of a map with a single timer. The timer is set to the earliest deadline, and the map is searched only
 * when the timer fires. One timer per call would be wasteful, because most calls are answered long before their deadline.
 */
export class Deadlines<T extends { readonly deadline: number }> {
  readonly #entries: Iterable<[number, T]>
  readonly #now: () => number
  readonly #onExpired: (id: number, entry: T) => void
  #next = Infinity
  #timer: NodeJS.Timeout | undefined

  constructor(entries: Iterable<[number, T]>, now: () => number, onExpired: (id: number, entry: T) => void) {
    this.#entries = entries
    this.#now = now
    this.#onExpired = onExpired
  }

  /** Call this after adding an entry that expires at `at`. */
  watch(at: number): void {
    if (at >= this.#next) return
    this.#next = at
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.#expire(), Math.min(Math.max(at - this.#now(), 0), timerMsMax))
    this.#timer.unref()
  }

  stop(): void {
    clearTimeout(this.#timer)
    this.#next = -Infinity
  }

  #expire(): void {
    const time = this.#now()
    this.#next = Infinity
    let earliest = Infinity
    for (const [id, entry] of this.#entries) {
      if (entry.deadline <= time) this.#onExpired(id, entry)
      else if (entry.deadline < earliest) earliest = entry.deadline
    }
    this.watch(earliest)
  }
}

/** The longest delay that Node's timers accept. For a later deadline, the timer fires early and is set again. */
const timerMsMax = 2 ** 31 - 1
