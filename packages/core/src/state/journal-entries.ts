import type { ClassLineage, PastFailure, Phase, PolicyOverrides, Reason, StoredReason } from '@instar/formats'
import type { CallStats } from '../health/evaluate-health.js'
import type { StoredTestResults } from './legacy-findings.js'
import type { StateRehearsalSummary } from './rehearsal-summary.js'
import type { InconclusiveRehearsalKind, InconclusiveTrial, ResponseStats } from '../health/inconclusive.js'
import type { InstarUpdateRecord } from './update.js'

/**
 * An entry of the journal. The peer writes each entry to disk before acting on it (§11), and rebuilds its state from the entries after a
 * restart. A fork can give two versions the same number, so some entries also contain `chainId`, a hash of the version and all earlier ones
 * (R1).
 */
export type JournalEntry =
  /** The peer has joined the network. Its object begins at `version` and has never run a lower version. */
  | { readonly type: 'joined'; readonly lineage: ClassLineage; readonly version: number; readonly chainId: string }
  /** The object now has a stored state. If the state directory is empty later, the state was lost. */
  | { readonly type: 'began' }
  /** Records which kind of rehearsal failure is a known false alarm at this peer; see `PeerState.isolationCauses`. */
  | { readonly type: 'isolation'; readonly causes?: InconclusiveRehearsalKind }
  /** The lowest version that this peer serves. */
  | { readonly type: 'served'; readonly low: number }
  /**
   * A version has changed phase.
   * - `cause` is the full text of the last failure, and `reason` is its public part.
   * - `attempt` counts the failed attempts of the current transition.
   * - `readyMs` is when the peer became ready to upgrade.
   * - `pastFailure` says how a superseded version had failed, and `skippedFor` marks a version that this peer skips by its own decision.
   * - `missedProbation` marks a version that counts as introduced, although its simulation object did not run for the whole observation
   *   period.
   * - `hasReadEntry` marks code that can validate stored entries.
   */
  | {
      readonly type: 'phase'
      readonly version: number
      readonly chainId: string
      readonly phase: Phase
      readonly cause?: string
      readonly reason?: StoredReason
      readonly attempt?: number
      readonly readyMs?: number
      readonly pastFailure?: PastFailure
      readonly skippedFor?: number
      readonly missedProbation?: true
      readonly hasReadEntry?: true
    }
  /**
   * A dry run of the upgrade's transform succeeded on a copy of the state. The result is valid as long as the state is still at version
   * `stateVersion`.
   */
  | ({ readonly type: 'rehearsed'; readonly version: number; readonly chainId: string } & Omit<
      StateRehearsalSummary,
      keyof StoredTestResults
    > &
      StoredTestResults)
  /**
   * The data needed to continue a trial after a restart (§15). An entry with `beganAtMs` begins a new trial. Any other entry updates only
   * the fields that it contains. `lastedMs` is the peer's uptime during the trial, stored as a duration so that clock jumps cannot affect
   * it.
   */
  | {
      readonly type: 'trial'
      readonly version: number
      readonly chainId: string
      readonly beganAtMs?: number
      readonly lastedMs?: number
      readonly crashes?: number
      /** The baseline for the trial: the previous version's crashes, missed probes and call statistics; see `HealthSignals`. */
      readonly crashesBefore?: number
      readonly missedBefore?: true
      readonly before?: CallStats
      /**
       * Whether too many calls have failed at some point in the trial. Normally, an idle service commits even if it has received too few
       * calls for a verdict. If this is set, the trial waits for more calls instead.
       */
      readonly wasSuspect?: boolean
      /**
       * The trial data for the service's outgoing calls. `before` has the statistics of the previous version. `wasSuspect` says whether too
       * many outgoing calls have failed in the trial.
       */
      readonly outgoing?: { readonly before?: CallStats; readonly wasSuspect?: boolean }
      /**
       * Why the trial failed. The peer needs this if it keeps running the failed version instead of rolling back. An empty string clears
       * the failure.
       */
      readonly failure?: string
      /** The code and the public text of the trial's failure. `failure` has the full text. */
      readonly reason?: StoredReason
      /** Why the previous version cannot use the current state (§8). */
      readonly unreadable?: string
      /** An operator has approved the version. */
      readonly approved?: true
      /**
       * Why the trial is inconclusive. `false` means that the trial is no longer inconclusive. `doubt`, `answersBefore`, `doubtedMs` and
       * `wasInTime` are copied from `TrialMonitor`.
       */
      readonly doubt?: InconclusiveTrial | false
      readonly answersBefore?: ResponseStats
      readonly doubtedMs?: number
      readonly wasInTime?: true
      /** The trial was restarted after a database outage. */
      readonly hadOutage?: true
      /**
       * The status of the program's first start with this version, during which the program may migrate its data. The fields are copied
       * from `VersionProgress`. They stay valid after the trial has ended.
       */
      readonly firstStart?: {
        readonly state?: 'running' | 'interrupted' | 'undone'
        readonly interruptions: number
        readonly undoNeedsOperator?: true
      }
      /** The result of monitoring the calls to a version after its commit. The peer keeps monitoring while this is `open`. */
      readonly verdict?: 'open' | 'passed' | 'waived'
    }
  /** The object now runs this version, after an upgrade or after a rollback. */
  | { readonly type: 'running'; readonly version: number; readonly chainId: string }
  /**
   * The peer begins to upgrade from `from` to `version` in one step, although other versions lie between them. A rollback returns to `from`
   * (§14). This entry is written before the `preparing` phase.
   */
  | { readonly type: 'walk'; readonly from: number; readonly version: number; readonly chainId: string }
  /** An operator's command for one version, such as `approve` or `hold`. */
  | { readonly type: 'operator'; readonly word: OperatorCommand; readonly version: number; readonly chainId?: string }
  /** All policy settings that the operator has made at run time. The entry replaces the previous one of this type. */
  | { readonly type: 'policy'; readonly set: PolicyOverrides }
  /**
   * How long a version has received no calls, excluding this peer's downtime (§14). `usedAtMs` is the wall clock time of the last known
   * call. The peer writes only a few such entries per hour for each old version that it serves.
   */
  | {
      readonly type: 'quiet'
      readonly version: number
      readonly chainId: string
      readonly quietMs: number
      readonly usedAtMs?: number
      readonly fault?: SimulationFault
    }
  /**
   * An operator is restoring the state of this version from a backup. The entry is written before the state changes. When the peer next
   * starts, this entry makes it check whether the restore succeeded. The next `running` entry marks the end of the restore.
   */
  | { readonly type: 'restore'; readonly version: number; readonly chainId: string; readonly atMs: number }
  /** The progress of an update of Instar. The entry replaces the previous one for its version. */
  | ({ readonly type: 'update' } & Readonly<InstarUpdateRecord>)
  /** An operator has reset this peer. It joins the network like a new peer, even if it once created the network (§6). */
  | { readonly type: 'reset'; readonly atMs: number; readonly ran?: number }
  /**
   * A version was resumed at the wall clock time `atMs`. `order` is the id of the signed resume order, and is absent if the local operator
   * resumed the version.
   */
  | {
      readonly type: 'resumed'
      readonly version: number
      readonly chainId: string
      readonly atMs: number
      readonly order?: string
      /**
       * Set if the version had already failed at this peer before the signed resume order. Further failures here then do not pause the
       * roll-out at other peers.
       */
      readonly isExcused?: true
    }

/** A failure of the simulation object for an old version, after which the peer kept serving that version. */
export interface SimulationFault {
  /** The bundle that contains the failed code. */
  readonly bundle: string
  readonly cause: Reason
  /** The wall clock time of the failure. */
  readonly atMs: number
}

/**
 * The commands that an operator can give for one version.
 * - `approve`: approves a manual upgrade, or lets a trial succeed.
 * - `consent`: satisfies only the policy `ask` and a `manual` schedule. At a peer with `ask`, the first `approve` is recorded as `consent`.
 * - `goNow`: upgrades without waiting for the schedule.
 * - `passPause`: upgrades although the version has failed at other peers. An `approve` implies this while such failures pause the roll-out.
 * - `passDoubt`: upgrades although the rehearsal is inconclusive. An `approve` implies this while the rehearsal is inconclusive.
 * - `hold`: prevents the upgrade even after the deadline, cancels its switch, and prevents its commit.
 * - `resume`: ends a hold, clears a failure, and restarts a trial's health checks.
 * - `rollBack`: ends a trial with a rollback. It implies `hold`, which gets its own journal entry.
 */
export type OperatorCommand =
  | 'approve'
  | 'consent'
  | 'goNow'
  | 'passPause'
  | 'passDoubt'
  | 'hold'
  | 'resume'
  | 'rollBack'

/** Whether a value from a journal file has a type that this release knows. */
export function isJournalEntry(value: unknown): value is JournalEntry {
  if (typeof value !== 'object' || value === null) return false
  const { type } = value as { readonly type?: unknown }
  return typeof type === 'string' && journalEntryTypes.has(type)
}

const journalEntryTypes: ReadonlySet<string> = new Set<JournalEntry['type']>([
  'joined',
  'began',
  'isolation',
  'served',
  'phase',
  'trial',
  'running',
  'walk',
  'operator',
  'policy',
  'resumed',
  'reset',
  'rehearsed',
  'quiet',
  'restore',
  'update'
])
