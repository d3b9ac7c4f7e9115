import type { AnswerFigures } from '../health/inconclusive.js'
import type { CallFigures } from '../health/judge.js'
import type { Phase } from '../phase.js'
import type { Reason, StoredReason } from '../reason.js'

/** What the launcher has done before this process started. */
export interface Launch {
  /** The bundles of the releases that the launcher may start. */
  readonly bundles: readonly string[]
  /** Set while this process is a candidate on trial. `previous` is the release to which the peer would return. */
  readonly trial?: { readonly version: number; readonly previous: string } | undefined
  /** Why the launcher has given up a candidate, if it has. */
  readonly failure?: Reason | undefined
  /** The version of a committed update that did not start, if the launcher has started this earlier release instead. */
  readonly unstarted?: number | undefined
}

/** How the peer did under the previous release. The candidate need not do better. Instar 0.2.0 leaves out the optional fields. */
export interface UpdateBaseline {
  readonly hadContact: boolean
  readonly wasServing: boolean
  readonly calls: CallFigures
  readonly outgoing?: CallFigures
  readonly answers?: AnswerFigures
  readonly hasAnsweredProbe?: boolean
}

/** What the journal keeps of one update of Instar. */
export interface UpdateRecord {
  readonly version: number
  readonly chainId: string
  phase: Phase
  consented?: true | undefined
  approved: boolean
  held: boolean
  goNow: boolean
  passesPause: boolean
  /** The whole text of the last failure, and its public part. */
  cause?: string | undefined
  reason?: StoredReason | undefined
  readyMs?: number | undefined
  /** The id of the newest signed resume order, and whether the update had failed here before it. */
  afterResume?: string | undefined
  isExcused?: true | undefined
  before?: UpdateBaseline | undefined
}

/**
 * One step of an update of Instar.
 *
 * - `rehearse`: let the candidate open a copy of the peer's data.
 * - `restart`: name the candidate to the launcher, and stop.
 * - `checkListeners`: send the service's check through each bound listener.
 * - `prove`: fetch one of these bundles from its peer, if there are any, even if it is already here. Then check that a rehearsal could begin.
 * - `commit`: make the launcher start this release from now on.
 * - `leave`: make the launcher forget the candidate, and stop.
 */
export type UpdateTask = { readonly version: number } & (
  | { readonly step: 'rehearse' | 'restart'; readonly release: string; readonly bundle: string }
  | { readonly step: 'prove'; readonly sources: ReadonlyArray<{ readonly peer: string; readonly bundle: string }> }
  | { readonly step: 'checkListeners' | 'commit' | 'leave' }
)
