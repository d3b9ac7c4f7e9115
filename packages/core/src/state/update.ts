import type { ResponseStats } from '../health/inconclusive.js'
import type { CallStats } from '../health/evaluate-health.js'
import type { Phase } from '../phase.js'
import type { Reason, StoredReason } from '../reason.js'

/** The launcher's report to this process: which releases of Instar it can start, and whether an update is on trial or has failed. */
export interface LauncherReport {
  /** The bundles of the releases that the launcher may start. */
  readonly bundles: readonly string[]
  /** Set while this process runs a new release of Instar on trial. `previous` is the release to which the peer would roll back. */
  readonly trial?: { readonly version: number; readonly previous: string } | undefined
  /** Why the launcher has abandoned a new release of Instar, if it has. */
  readonly failure?: Reason | undefined
  /** The version of a committed update that did not start, if the launcher has started this earlier release instead. */
  readonly unstarted?: number | undefined
}

/**
 * The peer's health under the previous release of Instar. It is the baseline for the trial of an update, so the new release need not do
 * better. Instar 0.2.0 omits the optional fields.
 */
export interface UpdateBaseline {
  readonly hadContact: boolean
  readonly wasServing: boolean
  readonly calls: CallStats
  readonly outgoing?: CallStats
  readonly answers?: ResponseStats
  readonly hasAnsweredProbe?: boolean
}

/** The progress of one update of Instar, as the journal stores it. */
export interface UpdateRecord {
  readonly version: number
  readonly chainId: string
  phase: Phase
  consented?: true | undefined
  approved: boolean
  held: boolean
  goNow: boolean
  passesPause: boolean
  /** The full text of the last failure. `reason` is its public part. */
  cause?: string | undefined
  reason?: StoredReason | undefined
  readyMs?: number | undefined
  /** The id of the newest signed resume order, and whether the update had failed here before it. */
  afterResume?: string | undefined
  isExcused?: true | undefined
  before?: UpdateBaseline | undefined
}

/**
 * One step of an update of Instar. The candidate is the new release.
 * - `rehearse`: let the candidate open a copy of the peer's data.
 * - `restart`: register the candidate with the launcher, and stop this process.
 * - `checkListeners`: send the service's check through each bound listener.
 * - `prove`: test the networking by fetching one of the bundles in `sources`, if there are any, even if it is already stored. Then check
 *   that a rehearsal could begin.
 * - `commit`: make the launcher start this release from now on.
 * - `leave`: unregister the candidate from the launcher, and stop this process.
 */
export type UpdateTask = { readonly version: number } & (
  | { readonly step: 'rehearse' | 'restart'; readonly release: string; readonly bundle: string }
  | { readonly step: 'prove'; readonly sources: ReadonlyArray<{ readonly peer: string; readonly bundle: string }> }
  | { readonly step: 'checkListeners' | 'commit' | 'leave' }
)
