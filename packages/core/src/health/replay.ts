// A rehearsal replays recent real reads against the running release and the new one (docs/concepts/health.md#the-replay). This file defines
// the result. A route can reveal what a peer stores, so other peers receive only the kind of a difference.
//
// The reads of a class are its queries. If the class keeps its state, the replay first passes stored entries to `readEntry`.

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
   * A pattern such as `GET /invoices/<n>`, or the name of a declared method. If the replay has read stored entries instead of queries, this
   * field names `readEntry`.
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

/** The sampled routes that a replay has left out for one cause. */
export interface OmittedRoutes {
  readonly cause: RouteOmissionCause
  readonly count: number
  /** The names of the first few of these routes. */
  readonly routes: readonly string[]
}

/** The result of a replay. */
export interface ReplayResult {
  /** Set if the replay of a class has run no queries. Each of the `reads` is then one stored entry that was passed to `readEntry`. */
  readonly isOfEntries?: true | undefined
  /**
   * The number of stored entries that the new class has read without finding a difference. A class reads these entries before its queries
   * are replayed.
   */
  readonly entries?: number | undefined
  /** The number of reads whose responses were compared. */
  readonly reads: number
  /** The routes of the compared reads. The peer does not store this list. */
  readonly routes?: readonly string[] | undefined
  /** The number of sampled reads. A sampled read is not compared if it fails at the running release, or if time runs out. */
  readonly sampled?: number | undefined
  /** The sampled routes that the replay has omitted, grouped by cause. Absent if at least one read of each sampled route was compared. */
  readonly leftOut?: readonly OmittedRoutes[] | undefined
  /** The reason why the replay has compared no reads at all. */
  readonly skipped?: string | undefined
  /** The differences, the worst first. Each route has at most one of each kind. */
  readonly differences: readonly ReplayDifference[]
  /** Set once the operator has approved the differences, or the authors have resumed the version. */
  readonly isAccepted?: true | undefined
}

const shownMax = 3

/**
 * Returns the differences that block a release after its replay. Returns undefined if there are none, or if an operator or the authors have
 * accepted them.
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
