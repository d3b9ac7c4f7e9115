import { errorsToMarkRouteFailing } from '@instar/core'
import { RouteTable } from './routes.js'

const routesMax = 500

/** Finds the routes and methods that worked before a switch, and have had only errors since (§15). */
export class RouteFailureTracker {
  /**
   * The routes that have succeeded at least once. Each entry stores the measuring period of the route's last success (see `beginPeriod`),
   * and the number of errors since then.
   */
  readonly #working = new RouteTable<{ period: number; errors: number; onlyRedirects: boolean }>(routesMax)
  /** The routes that are failing. They are stored separately from `#working`, so that a flood of other routes cannot evict them. */
  readonly #failing = new Set<string>()
  #period = 0
  #isEvaluating = false

  get failing(): string[] {
    return [...this.#failing]
  }

  /**
   * Starts a new measuring period, for another version or another upgrade attempt, and resets the error counts. `failingRoute` is a route
   * that was already failing before the peer restarted.
   */
  beginPeriod(isEvaluating: boolean, failingRoute: string | undefined): void {
    this.#period++
    this.#isEvaluating = isEvaluating
    for (const each of this.#working.values()) each.errors = 0
    this.#failing.clear()
    if (failingRoute !== undefined) this.#failing.add(failingRoute)
  }

  /** Accepts the currently failing routes as the baseline, so that the next version is not blamed for their failures. */
  acceptFailingRoutes(): void {
    this.#isEvaluating = false
    for (const route of this.#failing) this.#working.delete(route)
    this.#failing.clear()
  }

  /**
   * Records a success. A redirect might merely send the user to a login page. So a redirect is ignored if the route has ever succeeded with
   * another kind of response.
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
    if (entry === undefined || ++entry.errors < errorsToMarkRouteFailing) return
    if (this.#isEvaluating && entry.period < this.#period) this.#failing.add(route)
    else this.#working.delete(route)
  }
}

function createEntry() {
  return { period: 0, errors: 0, onlyRedirects: true }
}
