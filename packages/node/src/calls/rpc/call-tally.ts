import type { CallErrorCode } from '@instar/core'
import type { CallHeader } from '@instar/rpc'

export type CallOutcome = 'ok' | CallErrorCode

/**
 * Limits how many versions and methods get their own counters, because callers can send arbitrary values. Calls beyond the limit are
 * counted under version 0 or an empty method name.
 */
const versionsMax = 256
const methodsMax = 256

/** Counts the calls to this peer since its start, by version, method and result. The counts become metrics only when scraped. */
export class CallTally {
  readonly #versions = new Map<number, Map<string, Map<CallOutcome, number>>>()

  count({ version, method }: CallHeader, outcome: CallOutcome): void {
    const outcomes = this.#outcomesOf(this.#methodsOf(version), method)
    outcomes.set(outcome, (outcomes.get(outcome) ?? 0) + 1)
  }

  *entries(): Iterable<{
    readonly version: number
    readonly method: string
    readonly outcome: CallOutcome
    readonly count: number
  }> {
    for (const [version, methods] of this.#versions)
      for (const [method, outcomes] of methods)
        for (const [outcome, count] of outcomes) yield { version, method, outcome, count }
  }

  #methodsOf(version: number): Map<string, Map<CallOutcome, number>> {
    const known = this.#versions.get(version)
    if (known !== undefined) return known
    if (this.#versions.size >= versionsMax && version !== 0) return this.#methodsOf(0)
    const methods = new Map<string, Map<CallOutcome, number>>()
    this.#versions.set(version, methods)
    return methods
  }

  #outcomesOf(methods: Map<string, Map<CallOutcome, number>>, method: string): Map<CallOutcome, number> {
    const known = methods.get(method)
    if (known !== undefined) return known
    if (methods.size >= methodsMax && method !== '') return this.#outcomesOf(methods, '')
    const outcomes = new Map<CallOutcome, number>()
    methods.set(method, outcomes)
    return outcomes
  }
}
