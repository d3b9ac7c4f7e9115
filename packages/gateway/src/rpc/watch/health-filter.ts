// Decides which runs of watched queries count towards a version's health. A subscription is one caller, so its failure counts once, however
// often the gateway or the client retries. The exception is a failure that a switch has caused: the query worked before the switch, and no
// write has touched its data since. Each retry of such a failure counts, so that idle pages alone can fail a bad version.

import { type CallError, isImplementationError, setAndEvictOldest } from '@instar/formats'
import type { HostCallHeader } from '@instar/driver'
import type { Subscriber, SubscriptionFailure } from './subscriber.js'

/**
 * After a switch, at most this many reruns of each watched query method count. More reruns would outweigh the real calls of users. The limit
 * for errors is high enough to fail a version.
 */
const countedRerunsMax = { success: 10, error: 20 }
const rememberedFailuresMax = 10_000

/** Counts the reruns and remembers the failures of all subscriptions since the last switch. */
export class SubscriptionHealthFilter {
  readonly #rerunCounts = new Map<string, number>()
  /** The failures after which a client reconnects. The reconnection is a new subscriber, so the key consists of its caller and its query. */
  readonly #failures = new Map<string, SubscriptionFailure>()

  /** Gives the new code a fresh allowance of reruns. */
  noteSwitch(): void {
    this.#rerunCounts.clear()
    this.#failures.clear()
  }

  /** Lets a new subscriber continue the failure of the same caller and query, if there is one. Call it before each run. */
  maybeResumeFailure(subscriber: Subscriber): void {
    if (!subscriber.hasResult && this.#failures.size > 0)
      subscriber.failure ??= this.#failures.get(toFailureKey(subscriber))
  }

  /** Returns the function that decides whether the outcome of one rerun counts. */
  createJudge(subscriber: Subscriber, revision: number): HostCallHeader['takeJudged'] {
    return outcome => {
      if (outcome === 'error') {
        const failure = ensureFailure(subscriber)
        if (failure.isCounted && !failure.isCausedBySwitch) return false
        failure.isCounted = true
      }
      const key = `${outcome} ${subscriber.request.header.method}/${revision}`
      const count = this.#rerunCounts.get(key) ?? 0
      this.#rerunCounts.set(key, count + 1)
      return count < countedRerunsMax[outcome]
    }
  }

  /** Records a failed run. @param isCall whether the run has counted as an ordinary call */
  recordFailure(subscriber: Subscriber, { code, detail }: CallError, isCall: boolean): void {
    if (!isImplementationError(code) && code !== 'DeadlineExceeded') return
    const failure = ensureFailure(subscriber)
    failure.isCounted ||= isCall
    if (subscriber.resultAge === 'beforeSwitch') {
      failure.isCausedBySwitch = detail.hasReadNewData !== true
      subscriber.resultAge = 'outdated'
    }
    if (code === 'DeadlineExceeded' || detail.retryAfterMs !== undefined)
      setAndEvictOldest(this.#failures, toFailureKey(subscriber), failure, rememberedFailuresMax)
  }
}

function ensureFailure(subscriber: Subscriber): SubscriptionFailure {
  return (subscriber.failure ??= { isCounted: false, isCausedBySwitch: false })
}

/** Leaves out the headers, because a proxy may add a request id that differs for each retry. */
function toFailureKey({ request: { caller, account }, query }: Subscriber): string {
  return JSON.stringify([caller, account, query])
}
