// A rehearsal replays recent real read requests against both the running release and the new one (docs/concepts/health.md#the-replay). This
// file defines the result.
//
// For a class, the read requests are calls to its query methods. If the upgrade leaves the state unchanged, the replay first tests that the
// new class can read stored entries, by passing them to `readEntry`.

import { createUntestedFinding, type Finding, formatNameList, isUntestedFinding } from '@instar/formats'

/** The reasons why a replay omits a sampled route. Each text follows the word "because". */
const omissionTexts = {
  refused: 'the login does not work on the copy',
  fails: 'the running release fails there on the copy',
  hangs: 'the running release streams or hangs there',
  harmful: 'that may block the service or end a session',
  unshared: 'only one of the two releases offers that',
  late: 'the new release has stopped responding'
} as const

/** Why a replay has omitted a sampled route. */
export type RouteOmissionCause = keyof typeof omissionTexts

/** All causes for which a replay leaves out a route. */
export const routeOmissionCauses = Object.keys(omissionTexts) as RouteOmissionCause[]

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
  /** The number of read requests that were recorded for the replay. It exceeds `reads` if the running release fails to serve some. */
  readonly sampled?: number | undefined
  /** The worst finding comes first. Each check reports a route at most once. */
  readonly findings: readonly Finding[]
}

const shownMax = 3

/** Creates the result of a replay that has compared nothing. `cause` follows the word "because". */
export function createEmptyReplay(kind: 'inapplicable' | 'undecided', cause: string): ReplayResult {
  return { reads: 0, findings: [createUntestedFinding('replay', kind, '', cause)] }
}

/** Returns why a replay has compared nothing, or undefined if it has run. */
export function findCauseOfEmptyReplay({ findings }: ReplayResult): string | undefined {
  return findings.find(each => isUntestedFinding(each) && each.subject === '')?.result
}

/** Reports sampled routes of which no read was compared. There is no verdict only if the new release is the cause. */
export function createOmittedRoutesFinding(cause: RouteOmissionCause, routes: readonly string[]): Finding {
  const kind = cause === 'late' ? 'undecided' : 'inapplicable'
  return createUntestedFinding('replay', kind, formatNameList(routes, shownMax), omissionTexts[cause])
}
