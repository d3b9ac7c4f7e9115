/** The maximum number of callers recorded for each version. The most recent callers are kept. */
const callersMax = 64
/** The maximum number of versions recorded. The versions with the most recent calls are kept. */
const versionsMax = 32

/** Records which callers use each version, so that an operator can see why an old version is still served (§14). */
export class CallerRecord {
  readonly #wallMs: () => number
  // Using an entry moves it to the end of its map, so the first entry is the least recently used.
  readonly #versions = new Map<number, Map<string, { lastMs: number; calls: number }>>()
  #last: { version: number; caller: string; known: { lastMs: number; calls: number } } | undefined

  /** @param wallMs - returns the wall clock, for the times of calls */
  constructor(wallMs: () => number) {
    this.#wallMs = wallMs
  }

  note(version: number, caller: string): void {
    if (this.#last?.version !== version || this.#last.caller !== caller)
      this.#last = { version, caller, known: this.#moveToEnd(version, caller) }
    this.#last.known.lastMs = this.#wallMs()
    this.#last.known.calls++
  }

  /** Returns the callers that have used a version since this peer started, most recent first. */
  of(version: number): ReadonlyArray<{ readonly peer: string; readonly lastMs: number; readonly calls: number }> {
    return [...(this.#versions.get(version) ?? [])].reverse().map(([peer, uses]) => ({ peer, ...uses }))
  }

  #moveToEnd(version: number, caller: string): { lastMs: number; calls: number } {
    const callers = this.#versions.get(version) ?? new Map<string, { lastMs: number; calls: number }>()
    this.#versions.delete(version)
    this.#versions.set(version, callers)
    const known = callers.get(caller) ?? { lastMs: 0, calls: 0 }
    callers.delete(caller)
    callers.set(caller, known)
    dropOldest(callers, callersMax)
    dropOldest(this.#versions, versionsMax)
    return known
  }
}

function dropOldest<K>(map: Map<K, unknown>, max: number): void {
  if (map.size <= max) return
  for (const key of map.keys()) {
    map.delete(key)
    return
  }
}
