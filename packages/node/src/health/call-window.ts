import type { CallFigures, CallerFigures } from '@instar/core'

/** One caller's call and error counters. Get them from {@link CallWindow.accountOf} and increment them directly, which keeps counting cheap. */
export interface CallerAccount {
  calls: number
  errors: number
  /** The errors that another caller may have caused. */
  uncertain: number
}

/** The maximum number of callers with their own counters. Beyond this limit, the oldest callers are merged into one total. */
const callersMax = 512
const spanMs = 10 * 60_000
const callsMin = 1000

interface Half {
  readonly sinceMs: number
  readonly accounts: Map<string, CallerAccount>
  /** The combined counts of all callers that no longer have their own counters. `shares` is the sum of these callers' error rates. */
  readonly rest: { calls: number; errors: number; callers: number; shares: number }
}

/** Counts recent calls to a service. The window covers the last ten minutes or the last thousand calls, whichever is longer. */
export class CallWindow {
  readonly #now: () => number
  #current: Half
  #previous: Half | undefined
  #droppedSuccesses = 0

  /** The window consists of two time buckets. The older bucket is dropped as a whole, so no per-call data is stored. */
  constructor(now: () => number) {
    this.#now = now
    this.#current = createHalf(now())
  }

  /** Returns a caller's current counters. Do not cache the result between calls. */
  accountOf(caller: string): CallerAccount {
    const { accounts, rest } = this.#current
    const known = accounts.get(caller)
    if (known !== undefined) return known
    if (accounts.size >= callersMax) mergeOldest(accounts, rest)
    const account = { calls: 0, errors: 0, uncertain: 0 }
    accounts.set(caller, account)
    return account
  }

  figures(): CallFigures {
    return figuresOf(this.#previous === undefined ? [this.#current] : [this.#previous, this.#current])
  }

  /** Returns the number of successful calls since the last `clear`, including calls that are no longer recent. */
  answered(): number {
    return (
      this.#droppedSuccesses +
      (this.#previous === undefined ? 0 : successesIn(this.#previous)) +
      successesIn(this.#current)
    )
  }

  clear(): void {
    this.#current = createHalf(this.#now())
    this.#previous = undefined
    this.#droppedSuccesses = 0
  }

  /** Discards the counts of calls that have left the window. Call it every few seconds. */
  rotate(): void {
    if (this.#now() - this.#current.sinceMs < spanMs || successesIn(this.#current) < callsMin) return
    if (this.#previous !== undefined) this.#droppedSuccesses += successesIn(this.#previous)
    this.#previous = this.#current
    this.#current = createHalf(this.#now())
  }
}

function createHalf(sinceMs: number): Half {
  return { sinceMs, accounts: new Map(), rest: { calls: 0, errors: 0, callers: 0, shares: 0 } }
}

function mergeOldest(accounts: Half['accounts'], rest: Half['rest']): void {
  const [first] = accounts
  if (first === undefined) return
  const [caller, { calls, errors }] = first
  accounts.delete(caller)
  if (calls === 0) return
  rest.callers++
  rest.calls += calls
  rest.errors += errors
  rest.shares += errors / calls
}

function successesIn({ accounts, rest }: Half): number {
  let successes = rest.calls - rest.errors
  for (const { calls, errors } of accounts.values()) successes += calls - errors
  return successes
}

function figuresOf(halves: readonly Half[]): CallFigures {
  const callers = new Map<string, CallerAccount>()
  const sum = { calls: 0, errors: 0, callers: 0, shares: 0 }
  for (const { accounts, rest } of halves) {
    for (const [caller, account] of accounts) {
      if (account.calls === 0) continue
      const known = callers.get(caller) ?? { calls: 0, errors: 0, uncertain: 0 }
      for (const count of ['calls', 'errors', 'uncertain'] as const) known[count] += account[count]
      callers.set(caller, known)
    }
    sum.calls += rest.calls
    sum.errors += rest.errors
    sum.callers += rest.callers
    sum.shares += rest.shares
  }
  const failing: CallerFigures[] = []
  for (const [caller, { calls, errors, uncertain }] of callers) {
    sum.calls += calls
    sum.errors += errors
    sum.callers++
    sum.shares += errors / calls
    if (errors > 0) failing.push({ caller, calls, errors, uncertain })
  }
  return { ...sum, failing }
}
