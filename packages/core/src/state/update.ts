import type { Phase, Reason, StoredReason } from '@instar/formats'
import type { ResponseStats } from '../health/inconclusive.js'
import type { CallStats } from '../health/evaluate-health.js'

/** The launcher's report to this process: which releases of Instar it can start, and whether an update is on trial or has failed. */
export interface LauncherReport {
  /** The bundle hashes of the Instar releases that the launcher may start. */
  readonly bundles: readonly string[]
  /** Set while this process runs a new release of Instar on trial. `previous` is the release to which the peer would roll back. */
  readonly trial?: { readonly version: number; readonly previous: string } | undefined
  /** Set if the launcher has abandoned a new release of Instar. The value is the reason. */
  readonly failure?: Reason | undefined
  /**
   * The version of a committed update of Instar that failed to start. Set if the launcher has therefore started an earlier release, which
   * this process runs.
   */
  readonly unstarted?: number | undefined
}

/**
 * The peer's health under the previous release of Instar. It is the baseline for the trial of an update, so the new release only has to be
 * as healthy as the previous one. Instar 0.2.0 omits the optional fields.
 */
export interface InstarUpdateHealthBaseline {
  readonly hadContact: boolean
  readonly wasServing: boolean
  readonly calls: CallStats
  readonly outgoing?: CallStats
  readonly answers?: ResponseStats
  readonly hasAnsweredProbe?: boolean
}

/** The progress of one update of Instar, as the journal stores it. */
export interface InstarUpdateRecord {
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
  /** The id of the newest signed order to resume the roll-out. `isExcused` is set if the update had failed at this peer before that order. */
  afterResume?: string | undefined
  isExcused?: true | undefined
  before?: InstarUpdateHealthBaseline | undefined
}

/**
 * One step of an update of Instar. The candidate is the new release.
 * - `rehearse`: let the candidate open a copy of the peer's data.
 * - `restart`: register the candidate with the launcher, and stop this process.
 * - `checkListeners`: send the service's health check through each of the peer's listeners.
 * - `prove`: test the networking by downloading one of the bundles in `sources`, even if it is already stored. Skip the download if
 *   `sources` is empty. Then check that a rehearsal could begin.
 * - `commit`: make the launcher start this release from now on.
 * - `leave`: unregister the candidate from the launcher, and stop this process.
 */
export type InstarUpdateTask = { readonly version: number } & (
  | { readonly step: 'rehearse' | 'restart'; readonly release: string; readonly bundle: string }
  | { readonly step: 'prove'; readonly sources: ReadonlyArray<{ readonly peer: string; readonly bundle: string }> }
  | { readonly step: 'checkListeners' | 'commit' | 'leave' }
)
