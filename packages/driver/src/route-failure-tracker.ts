import { errorsToMarkRouteFailing, refusalsToMarkRouteFailing } from '@instar/core'
import { RouteTable } from './routes.js'

const routesMax = 500

/** A route that has succeeded at least once. */
interface WorkingRoute {
  /** The measuring period of the last success; see `beginPeriod`. */
  period: number
  /** The errors since the last success. */
  errors: number
  /** The calls that the route has refused as invalid in this period, before its first success there. For a topic, refusals minus successes. */
  refusals: number
  /** Successes minus refusals, within ±`refusalsToMarkRouteFailing`. It is positive if the route has accepted most of its recent calls. */
  balance: number
  /** The newest contract under which the route has succeeded. */
  revision: number
  onlyRedirects: boolean
}

/** Finds the routes and methods that worked before a switch, and have had only errors or refusals since (§15). */
export class RouteFailureTracker {
  readonly #working = new RouteTable<WorkingRoute>(routesMax)
  /** The routes that are failing. They are stored separately from `#working`, so that a flood of other routes cannot evict them. */
  readonly #failing = new Map<string, 'errors' | 'refusals'>()
  #period = 0
  #isEvaluating = false

  get failing(): string[] {
    return [...this.#failing.keys()]
  }

  /** The failing routes that refuse calls as invalid. */
  get refusing(): string[] {
    return this.failing.filter(route => this.#failing.get(route) === 'refusals')
  }

  /**
   * Starts a new measuring period, for another version or another upgrade attempt, and resets the error counts. `failingRoute` is a route
   * that was already failing before the peer restarted.
   */
  beginPeriod(isEvaluating: boolean, failingRoute: string | undefined): void {
    this.#period++
    this.#isEvaluating = isEvaluating
    for (const each of this.#working.values()) each.errors = each.refusals = 0
    this.#failing.clear()
    if (failingRoute !== undefined) this.#failing.set(failingRoute, 'errors')
  }

  /** Accepts the currently failing routes as the baseline, so that the next version is not blamed for their failures. */
  acceptFailingRoutes(): void {
    this.#isEvaluating = false
    for (const route of this.failing) this.#working.delete(route)
    this.#failing.clear()
  }

  /**
   * Records a success. A redirect might merely send the user to a login page. So a redirect is ignored if the route has ever succeeded with
   * another kind of response.
   */
  recordSuccess(route: string, revision: number, isRedirect: boolean): void {
    const entry = this.#working.use(route, createEntry)
    if (isRedirect && !entry.onlyRedirects) return
    entry.onlyRedirects = isRedirect
    entry.period = this.#period
    entry.errors = 0
    entry.balance = Math.min(entry.balance + 1, refusalsToMarkRouteFailing)
    entry.revision = Math.max(entry.revision, revision)
    this.#failing.delete(route)
  }

  recordFailure(route: string): void {
    const entry = this.#working.get(route)
    if (entry === undefined || ++entry.errors < errorsToMarkRouteFailing) return
    if (this.#isEvaluating && entry.period < this.#period) this.#failing.set(route, 'errors')
    else this.#working.delete(route)
  }

  /** Records that a declared route has refused a call as invalid. A newer contract may demand other input, so its refusals do not count. */
  recordRefusal(route: string, revision: number): void {
    const entry = this.#working.get(route)
    if (entry === undefined || revision > entry.revision) return
    // The refusals of a version without a success stay out of the balance, so that its repair is compared with the version before it.
    if (!this.#isEvaluating || entry.period === this.#period)
      entry.balance = Math.max(entry.balance - 1, -refusalsToMarkRouteFailing)
    else if (entry.balance > 0 && ++entry.refusals === refusalsToMarkRouteFailing) this.#failing.set(route, 'refusals')
  }

  /**
   * Records the messages that a topic has accepted and refused. The topic fails while its refusals are ahead. Their lead is bounded, so a few
   * honest messages end the effect of a stranger's flood.
   */
  recordMessages(route: string, accepted: number, refused: number): void {
    const entry = this.#working.use(route, createEntry)
    const clamp = (value: number, min: number): number => Math.max(min, Math.min(value, refusalsToMarkRouteFailing))
    if (this.#isEvaluating) entry.refusals = clamp(entry.refusals + refused - accepted, 0)
    else entry.balance = clamp(entry.balance + accepted - refused, -refusalsToMarkRouteFailing)
    if (entry.refusals === 0) this.#failing.delete(route)
    if (entry.refusals === refusalsToMarkRouteFailing && entry.balance > 0) this.#failing.set(route, 'refusals')
  }
}

function createEntry(): WorkingRoute {
  return { period: 0, errors: 0, refusals: 0, balance: 0, revision: 0, onlyRedirects: true }
}
