// A rehearsal replays recent real read requests against both the running release and the new one (docs/concepts/health.md#the-replay). This
// file defines the result.
//
// For a class, the read requests are calls to its query methods. If the upgrade leaves the state unchanged, the replay first tests that the
// new class can read stored entries, by passing them to `readEntry`.

import { type Finding, formatCount } from '@instar/formats'

/** The reasons why a replay omits a sampled route. Each text continues a phrase such as "2 routes". */
const omissionTexts = {
  refused: 'whose login does not work on the copy',
  fails: 'on which the running release fails on the copy',
  hangs: 'on which the running release streams or hangs',
  harmful: 'that may block the service or end a session',
  unshared: 'that only one of the two releases offers',
  late: 'for which the time was too short'
} as const

/** Why a replay has omitted a sampled route. */
export type RouteOmissionCause = keyof typeof omissionTexts

/** All causes for which a replay leaves out a route. */
export const routeOmissionCauses = Object.keys(omissionTexts) as RouteOmissionCause[]

/** The routes that a replay has skipped for the same reason, although requests to them were recorded. */
export interface OmittedRoutes {
  readonly cause: RouteOmissionCause
  readonly count: number
  /** The names of the first few of these routes. */
  readonly routes: readonly string[]
}

/** The result of a replay. */
export interface ReplayResult {
  /**
   * Set if the replay has only tested that the new class can read stored entries, and has run no queries. `reads` then counts the entries
   * that were passed to `readEntry`.
   */
  readonly isOfEntries?: true | undefined
  /** The number of stored entries that the new class has read without a problem. The replay performs this check before it replays queries. */
  readonly entries?: number | undefined
  /** The number of reads whose responses were compared. */
  readonly reads: number
  /** The routes of the compared reads. The peer does not store this list. */
  readonly routes?: readonly string[] | undefined
  /**
   * The number of read requests that were recorded for the replay. It can exceed `reads`, because a request is not compared if the running
   * release fails to serve it, or if time runs out.
   */
  readonly sampled?: number | undefined
  /**
   * The routes that the replay has skipped although requests to them were recorded, grouped by cause. Absent if the replay has compared at
   * least one request of every recorded route.
   */
  readonly leftOut?: readonly OmittedRoutes[] | undefined
  /** The reason why the replay has compared no reads at all. */
  readonly skipped?: string | undefined
  /** The worst finding comes first. Each check reports a route at most once. */
  readonly findings: readonly Finding[]
}

const shownMax = 3

/** Returns a phrase such as "1 route for which the time was too short (GET /report)". */
export function describeOmittedRoutes({ cause, count, routes }: OmittedRoutes): string {
  const more = count > shownMax ? ` and ${count - shownMax} more` : ''
  return `${formatCount(count, 'route')} ${omissionTexts[cause]} (${routes.slice(0, shownMax).join(', ')}${more})`
}
