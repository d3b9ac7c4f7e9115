// The sample of reads holds credentials, so a restart empties it. This table outlasts a restart. For each route that a logged-in caller has
// read, it keeps one request that a stranger could guess. The replay finds out which of them the running release refuses.

import { RouteTable } from '@instar/driver'
import { isSameJson } from '@instar/formats'
import { sampledRoutesMax } from './sample-limits.js'
import type { StrangerRequest } from './stranger-request.js'

interface Entry {
  request: StrangerRequest
  atMs: number
}

/** A route's request is replaced this often, because the record that it names may have been deleted. */
const refreshMs = 3_600_000

/** Keeps a stranger's request for each of up to 200 routes that logged-in callers have read. */
export class PrivateRouteTable {
  readonly #routes = new RouteTable<Entry>(sampledRoutesMax)
  readonly #onChange: () => void

  /** @param onChange runs when the result of `list` has changed */
  constructor(onChange: () => void) {
    this.#onChange = onChange
  }

  /** Adds the requests that an earlier run has stored. */
  restore(requests: readonly StrangerRequest[]): void {
    for (const request of requests) this.#routes.use(request.route, () => ({ request, atMs: -Infinity }))
  }

  /**
   * Records a logged-in caller's read. Once a route has an exact request, `reduce` runs for it only once an hour.
   * @param atMs the monotonic time
   */
  add(route: string, atMs: number, reduce: () => StrangerRequest | undefined): void {
    const known = this.#routes.get(route)
    const isOld = known === undefined || atMs - known.atMs >= refreshMs
    const request = isOld || !known.request.isExact ? reduce() : known.request
    if (request === undefined) return
    const entry = this.#routes.use(route, () => ({ request, atMs }))
    if (isOld) entry.atMs = atMs
    // Prefer an exact request, because a redirect or a 404 counts as a refusal only for such a request.
    const isBetter = request.isExact === entry.request.isExact ? isOld : request.isExact
    if (known !== undefined && (!isBetter || isSameJson(entry.request, request))) return
    entry.request = request
    this.#onChange()
  }

  list(): StrangerRequest[] {
    return this.#routes.values().map(each => each.request)
  }
}
