import { routeErrorsMin } from '@instar/core'
import { RouteTable } from './routes.js'

const routesMax = 500

/** Finds the routes and methods that worked before a switch, and have had only errors since (§15). */
export class RouteFailureTracker {
  /** The routes that have worked, with the period of their last success, and their errors since then. */
  readonly #working = new RouteTable<{ period: number; errors: number; onlyRedirects: boolean }>(routesMax)
  /** The failing routes are kept outside the table, so that a flood of other routes cannot evict them. */
  readonly #failing = new Set<string>()
  #period = 0
  #isEvaluating = false

  get failing(): string[] {
    return [...this.#failing]
  }

  /** Resets the error counts for another version or another attempt. `failingRoute` is a route that was already failing before the peer restarted. */
  beginPeriod(isEvaluating: boolean, failingRoute: string | undefined): void {
    this.#period++
    this.#isEvaluating = isEvaluating
    for (const each of this.#working.values()) each.errors = 0
    this.#failing.clear()
    if (failingRoute !== undefined) this.#failing.add(failingRoute)
  }

  /** Accepts the routes that fail now as the baseline, so that the next version is not blamed for them. */
  acceptFailingRoutes(): void {
    this.#isEvaluating = false
    for (const route of this.#failing) this.#working.delete(route)
    this.#failing.clear()
  }

  /**
   * Records a success. A redirect may only be sending the user to a login page, so it counts only on a route that has had no other kind of
   * success.
   */
  recordSuccess(route: string, isRedirect: boolean): void {
    const entry = this.#working.use(route, createEntry)
    if (isRedirect && !entry.onlyRedirects) return
    entry.onlyRedirects = isRedirect
    entry.period = this.#period
    entry.errors = 0
    this.#failing.delete(route)
  }

  recordFailure(route: string): void {
    const entry = this.#working.get(route)
    if (entry === undefined || ++entry.errors < routeErrorsMin) return
    if (this.#isEvaluating && entry.period < this.#period) this.#failing.add(route)
    else this.#working.delete(route)
  }
}

function createEntry() {
  return { period: 0, errors: 0, onlyRedirects: true }
}
