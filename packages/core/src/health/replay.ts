// A rehearsal replays recent real read requests against both the running release and the new one (docs/concepts/health.md#the-replay). This
// file defines the result. The name of a route can reveal what a peer stores, so its announcement names only the kind of each difference,
// such as "a route fails".
//
// For a class, the read requests are calls to its query methods. If the upgrade leaves the state unchanged, the replay first tests that the
// new class can read stored entries, by passing them to `readEntry`.

import type { Reason } from '../reason.js'
import { formatCount } from '../format.js'

/**
 * The ways in which the new release's responses can differ from those of the running one, the worst first. Each kind maps to the text that
 * other peers see.
 */
const differenceTexts = {
  exposed: 'a stranger gets private content',
  error: 'a route fails',
  lockOut: 'callers are locked out',
  missingAsset: 'a page lacks a script or stylesheet',
  emptyList: 'a list is empty',
  shrunk: 'an answer has under a tenth of its bytes',
  slow: 'a route takes ten times as long',
  mostRoutesGone: 'most routes are gone',
  logout: 'callers are logged out',
  field: 'a field is gone or has another type',
  routeGone: 'a route is gone',
  refused: 'a route is refused'
} as const

/** How a response of the new release differs from that of the running one. */
export type ReplayDifferenceKind = keyof typeof differenceTexts

/** All kinds of differences, the worst first. */
export const replayDifferenceKinds = Object.keys(differenceTexts) as ReplayDifferenceKind[]

/** One difference that a replay has found. It contains no query string, header or value from a request or a response. */
export interface ReplayDifference {
  readonly kind: ReplayDifferenceKind
  /**
   * A URL pattern such as `GET /invoices/<n>`, or the name of a declared method. If the difference was found while reading stored entries,
   * this field names the function `readEntry`.
   */
  readonly route: string
  /** The description of the difference. It continues a sentence that begins with the route. */
  readonly words: string
  /** Whether the difference blocks the release. Other differences are only reported. */
  readonly isCaught: boolean
}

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
  /** The differences, the worst first. Each route has at most one of each kind. */
  readonly differences: readonly ReplayDifference[]
  /** Set once the differences no longer block the release, because the operator has approved them or the authors have signed a `resume`. */
  readonly isAccepted?: true | undefined
}

const shownMax = 3

/**
 * Returns a description of the replay differences that block a release. Returns undefined if there are none, or if an operator or the
 * authors have accepted them.
 */
export function findReplayBlocker(replay: ReplayResult | undefined): Reason | undefined {
  if (replay === undefined || replay.isAccepted === true) return undefined
  const caught = replay.differences.filter(each => each.isCaught)
  return replay.isOfEntries ? describeEntryFailure(caught) : describeReplayDifferences(caught)
}

function describeEntryFailure([first]: readonly ReplayDifference[]): Reason | undefined {
  if (first === undefined) return undefined
  const lead = 'in a replay of stored entries,'
  return { code: 'replay', words: `${lead} readEntry fails`, withOutput: `${lead} ${first.route} ${first.words}` }
}

/** Describes the differences of a replay in one clause. Returns undefined if there are none. */
export function describeReplayDifferences(differences: readonly ReplayDifference[]): Reason | undefined {
  if (differences.length === 0) return undefined
  const kinds = new Set(differences.map(each => differenceTexts[each.kind]))
  // Show one difference of each kind before all others, so that many differences of one kind do not hide the other kinds.
  const firsts = differences.filter((each, at) => each.kind !== differences[at - 1]?.kind)
  const shown = [...new Set([...firsts, ...differences])].slice(0, shownMax).map(each => `${each.route} ${each.words}`)
  const more = differences.length > shownMax ? [`and ${differences.length - shownMax} more`] : []
  const lead = 'in a replay of recent requests,'
  return {
    code: 'replay',
    words: `${lead} ${[...kinds].join('; ')}`,
    withOutput: `${lead} ${[...shown, ...more].join('; ')}`
  }
}

/** Returns a phrase such as "1 route for which the time was too short (GET /report)". */
export function describeOmittedRoutes({ cause, count, routes }: OmittedRoutes): string {
  const more = count > shownMax ? ` and ${count - shownMax} more` : ''
  return `${formatCount(count, 'route')} ${omissionTexts[cause]} (${routes.slice(0, shownMax).join(', ')}${more})`
}
