import type {
  AnnouncementContent,
  CodeRef,
  DataCountRequest,
  HostPlan,
  Program,
  Schedule,
  ScheduleInputs
} from '@instar/formats'
import type { JournalEntry } from './journal-entries.js'
import type { SwitchPurpose } from './host-state.js'
import type { RollbackTestPlans } from './rehearsal-summary.js'
import type { InstarUpdateTask } from './update.js'

/**
 * The actions that the core asks the calling code to run. The calling code first runs the `persist` effect, which writes the journal to
 * disk (§11). It then starts the other effects in order without awaiting them. If an effect has an id, its result returns as a `done`
 * event. Every effect except `persist` is idempotent.
 */
export type Effect =
  | { readonly effect: 'persist'; readonly entries: readonly JournalEntry[] }
  | { readonly effect: 'fetchBundle'; readonly id: number; readonly bundle: string }
  /**
   * Measure this machine's resources, and check that these bundles are complete. Report `bundleLost` for each incomplete bundle, and then
   * `done`.
   */
  | { readonly effect: 'preflight'; readonly id: number; readonly version: number; readonly code: readonly CodeRef[] }
  /** Load these host plans in order in a scratch process. All plans share one state, which is initially empty (§2a). */
  | { readonly effect: 'rehearse'; readonly id: number; readonly version: number; readonly plans: readonly HostPlan[] }
  | {
      readonly effect: 'switchHost'
      readonly id: number
      readonly plan: HostPlan
      readonly purpose: SwitchPurpose
      readonly version: number | undefined
    }
  /** Stop the switch to a new host process at its next safe point. The switch still reports its result with a `done` event. */
  | { readonly effect: 'cancelSwitch'; readonly id: number }
  /** Run this version's transform on a copy of the real state, while the host continues to serve (R13). */
  | {
      readonly effect: 'rehearseState'
      readonly id: number
      readonly version: number
      readonly plan: HostPlan
      /** The host plan for the rollback, if the rollback runs a reverse transform. */
      readonly back?: HostPlan
      readonly roundTrip?: RollbackTestPlans
      /** Set if the rehearsal also replays recent reads or stored entries. */
      readonly replays?: true
      /** Set if the version supersedes the running code, whose results may therefore be wrong. */
      readonly isRepair?: true
      /** Set if the rehearsal also counts the rows, files or entries before and after the migration. */
      readonly counts?: DataCountRequest
      /** Set if the rehearsal only replays samples of stored entries and of recent queries. */
      readonly isSample?: true
      /** Set if the rehearsal replays only queries, and no stored entries. Applies only if `isSample` is set. */
      readonly skipsEntries?: true
    }
  /** Stop a `rehearse` or `rehearseState` whose result is no longer needed. */
  | { readonly effect: 'cancelRehearsal'; readonly id: number }
  | {
      readonly effect: 'evaluateSchedule'
      readonly id: number
      readonly schedule: Schedule
      readonly inputs: ScheduleInputs
    }
  /** Run a query on the object, as a normal caller would (§15). Fail immediately if no host accepts calls. `args` is a JSON array as text. */
  | {
      readonly effect: 'probe'
      readonly id: number
      readonly version: number
      readonly className: string
      readonly revision: number
      readonly method: string
      readonly args: string
      readonly timeoutMs: number
    }
  /**
   * In the background, remove left-over files, and all bundles and old states that are not listed here. Keep anything that a later effect
   * needs. Report `done` even if something could not be removed.
   */
  | {
      readonly effect: 'clean'
      readonly id: number
      readonly bundles: readonly string[] | 'all'
      /** The state backups to keep, by their generation numbers. */
      readonly states: readonly number[] | 'all'
      /** True if the operator requested this cleanup. Unneeded files are then removed without the usual delay. */
      readonly isAsked: boolean
    }
  /** Run the `ready` check of the running program, and then the check that `check` names. */
  | { readonly effect: 'checkProgram'; readonly id: number; readonly check: 'caughtUp' | 'settled' }
  /**
   * Check whether the databases among these volumes respond (§15). If `stopsProgram` is set, first stop the service and report the
   * service's exit.
   */
  | {
      readonly effect: 'checkDatabases'
      readonly id: number
      readonly volumes: Program['volumes']
      readonly stopsProgram: boolean
    }
  | { readonly effect: 'updateInstar'; readonly id: number; readonly task: InstarUpdateTask }
  | { readonly effect: 'announce'; readonly content: AnnouncementContent }
  /** These peers are not members and have been silent for a long time (§14). Delete their stored announcements. */
  | { readonly effect: 'forgetPeers'; readonly peers: readonly string[] }
  /** Send a `tick` event after this delay. This effect replaces the previous `wake`. */
  | { readonly effect: 'wake'; readonly afterMs: number }
